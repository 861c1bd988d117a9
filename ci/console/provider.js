// A real OpenID Connect provider on loopback. It has no page: whoever comes is the user that `provider.user` names.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { after } from "node:test";
import Provider from "oidc-provider";

/** @param {import("oidc-provider").ClientMetadata[]} clients @param {Record<string, string[]>} groups By user. Only UserInfo tells them. */
export async function startProvider(clients, groups) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  after(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  const real = new Provider(issuer, {
    clients,
    claims: { openid: ["sub"], profile: ["preferred_username", "groups"], email: ["email"] },
    conformIdTokenClaims: false,
    cookies: { keys: ["only for tests"] },
    features: { devInteractions: { enabled: false } },
    findAccount: (_, id) => ({
      accountId: id,
      claims: (use) => ({ sub: id, preferred_username: `${id} Ü`, ...(use === "userinfo" && { groups: groups[id] }) }),
    }),
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    pkce: { required: () => true },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  });
  const serve = real.callback();
  const provider = { issuer, user: "" };
  server.on("request", async (request, response) => {
    if (!request.url?.startsWith("/interaction/")) return serve(request, response);
    if (!provider.user) return real.interactionFinished(request, response, { error: "access_denied", error_description: "<b>No.</b>" });
    const { params } = await real.interactionDetails(request, response);
    const grant = new real.Grant({ accountId: provider.user, clientId: `${params.client_id}` });
    grant.addOIDCScope(`${params.scope}`);
    return real.interactionFinished(request, response, { login: { accountId: provider.user }, consent: { grantId: await grant.save() } });
  });
  return provider;
}

/** Follows the provider's redirects as a new browser would, and returns the query of the one that leaves it. @param {URL} start */
export async function visit(start) {
  const cookies = new Map();
  let url = start;
  while (url.origin === start.origin) {
    const response = await fetch(url, { redirect: "manual", headers: { cookie: [...cookies.values()].join("; ") } });
    for (const cookie of response.headers.getSetCookie()) cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
    if (!response.headers.has("location")) throw new Error(`${url}: ${await response.text()}`);
    url = new URL(`${response.headers.get("location")}`, url);
  }
  return url.searchParams;
}
