//! Drawn CORS rules, and drawn preflights and requests from other origins.

use jepsen_like::s3::{Auth, Request, Tamper};
use sim::cluster::DOMAIN;
use sim::rights::asker::{Answer, Asker, DENIED, DONE, OK, Signer, UNSUPPORTED};
use sim::rights::matches;
use sim::rights::tenant::Tenant;

const REQUESTS: usize = 40;
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];
const ALLOWED_ORIGINS: [&str; 6] = ["*", "https://*.a.test", "https://a.test", "http*://b.test", "https://www.*", "https://a*a.test"];
const ORIGINS: [&str; 7] =
    ["https://a.test", "https://a.test", "https://www.a.test", "http://b.test", "https://A.test", "https://a.test.c", "https://c/.a.test"];
const FORBIDDEN: (u16, &str) = (403, "AccessForbidden");

#[derive(Debug)]
struct Rule {
    origins: Vec<&'static str>,
    methods: Vec<&'static str>,
    headers: Vec<&'static str>,
    exposed: Vec<&'static str>,
    max_age_s: Option<u64>,
}

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    let put = |rules: &str| home.setting("PUT", "cors").source(format!("<CORSConfiguration>{rules}</CORSConfiguration>"));
    let rule = |more: &str| format!("<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>{more}</CORSRule>");
    let preflight = || home.object("OPTIONS", "key").header("origin", ORIGINS[0]).header("access-control-request-method", "GET");
    asker.pin();
    let invalid = [
        (String::new(), "MalformedXML"),
        (rule("").replace("<AllowedOrigin>*</AllowedOrigin>", ""), "MalformedXML"),
        (rule("").replace("<AllowedMethod>GET</AllowedMethod>", ""), "MalformedXML"),
        (rule("<MaxAgeSeconds>1,000</MaxAgeSeconds>"), "MalformedXML"),
        (rule("<ExposeHeader>a&#13;&#10;b: c</ExposeHeader>"), "InvalidRequest"),
        (rule("<ExposeHeader>a b</ExposeHeader>"), "InvalidRequest"),
        (rule(&format!("<AllowedOrigin>{}</AllowedOrigin>", "o".repeat(64 << 10))), "MaxMessageLengthExceeded"),
        (rule("").repeat(101), "MalformedXML"),
        (rule("<MaxAgeSeconds>-1</MaxAgeSeconds>"), "MalformedXML"),
        (rule("<AllowedMethod>PATCH</AllowedMethod>"), "InvalidRequest"),
        (rule("<AllowedOrigin>*.*</AllowedOrigin>"), "InvalidRequest"),
        (rule("<AllowedHeader>*-*</AllowedHeader>"), "InvalidRequest"),
        (rule("<ExposeHeader>x-*</ExposeHeader>"), "InvalidRequest"),
        (rule(&format!("<ID>{}</ID>", "i".repeat(256))), "InvalidArgument"),
    ];
    rare(asker, &home).await;
    asker.expect(&home.root, put(&rule("").repeat(100)), OK).await;
    for (rules, code) in invalid {
        asker.expect(&home.root, put(&rules), (400, code)).await;
    }
    let kept = asker.expect(&home.root, home.setting("GET", "cors"), OK).await;
    asker.same(&kept, "the number of rules", kept.xml.all("CORSRule").count(), 100);
    for (origin, outcome) in [(ORIGINS[0], OK), ("null", OK), ("https://a%0D%0Ab: c.a.test", FORBIDDEN)] {
        let request = home.object("OPTIONS", "key").header("origin", origin).header("access-control-request-method", "GET");
        asker.expect(&Signer::Anonymous, request, outcome).await;
    }
    let missing = asker.expect(&home.root, home.object("GET", "never").header("origin", ORIGINS[0]), (404, "NoSuchKey")).await;
    asker.same(&missing, "the origin", missing.header("access-control-allow-origin"), "*");
    asker.expect(&home.root, home.setting("DELETE", "cors"), DONE).await;
    asker.expect(&home.root, home.setting("GET", "cors"), (404, "NoSuchCORSConfiguration")).await;
    asker.expect(&Signer::Anonymous, preflight(), FORBIDDEN).await;
    asker.expect(&Signer::Anonymous, Request { path: "/cors-nowhere".to_owned(), ..preflight() }, FORBIDDEN).await;

    let rules: Vec<Rule> = (0..3).map(|_| Rule::draw(asker)).collect();
    let written: Vec<Vec<(&str, String)>> = rules.iter().map(Rule::elements).collect();
    let element = |(name, text): &(&str, String)| format!("<{name}>{text}</{name}>");
    let body = written.iter().map(|rule| format!("<CORSRule>{}</CORSRule>", rule.iter().map(element).collect::<String>()));
    asker.expect(&home.root, put(&body.collect::<Vec<_>>().concat()), OK).await;
    asker.settle().await;
    asker.note = format!("{rules:?}");
    let shown = asker.expect_for_good(&home.root, home.setting("GET", "cors"), OK).await;
    let read = shown.xml.all("CORSRule").map(|rule| {
        let mut elements: Vec<(&str, String)> = rule.children.iter().map(|child| (child.name.as_str(), child.text.clone())).collect();
        elements.sort_by_key(|(name, _)| *name);
        elements
    });
    asker.same(&shown, "the list of rules", read.collect(), written);
    for half in ["origin", "access-control-request-method"] {
        let mut request = preflight();
        request.headers.retain(|(name, _)| name != half);
        asker.expect(&Signer::Anonymous, request, (400, "BadRequest")).await;
    }
    let plain = asker.expect(&home.root, home.object("GET", "key"), OK).await;
    shows(asker, &plain, Default::default());
    let plain = asker.expect(&home.root, home.object("HEAD", "key"), OK).await;
    shows(asker, &plain, Default::default());
    for _ in 0..REQUESTS {
        ask(asker, &home, &rules).await;
    }
    Some(())
}

/// One large rule: its id, the limit of headers, origins with ports, and answers to writes and on a bucket's own host.
async fn rare(asker: &mut Asker, home: &Tenant) {
    let (id, origin) = ("ü".repeat(255), "http://[::1]:8080");
    let origins = format!("<AllowedOrigin>{}</AllowedOrigin><AllowedOrigin> http://* </AllowedOrigin>", "o".repeat(60 << 10));
    let rule = format!("<ID>{id}</ID>{origins}<AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader>");
    let set = home.setting("PUT", "cors").source(format!("<CORSConfiguration><CORSRule>{rule}</CORSRule></CORSConfiguration>"));
    asker.expect(&home.root, set, OK).await;
    let shown = asker.expect(&home.root, home.setting("GET", "cors"), OK).await;
    asker.same(&shown, "the id", shown.text(&["CORSRule", "ID"]), &id);
    let preflight = |count: usize| {
        let request = home.bucket("OPTIONS").header("origin", origin).header("access-control-request-method", "PUT");
        request.header("access-control-request-headers", vec!["a"; count - 1].join(",")).header("access-control-request-headers", "b,")
    };
    let on_host = Request { path: "/key".to_owned(), ..preflight(2) }.header("host", format!("{}.{DOMAIN}", home.name));
    let put = || home.object("PUT", "other").header("origin", origin);
    let link = || put().auth(Auth::Query { expires_s: 3600 });
    let cases = [
        (preflight(128), OK, origin),
        (preflight(129), FORBIDDEN, ""),
        (preflight(2).header("access-control-request-headers", "no name"), FORBIDDEN, ""),
        (on_host, OK, origin),
        (put(), OK, origin),
        (link(), OK, origin),
        (link().tamper(Tamper { at_ms: Some(1000), ..Tamper::default() }), DENIED, origin),
        (put().header("x-amz-write-offset-bytes", "1"), UNSUPPORTED, origin),
        (home.object("DELETE", "other").header("origin", origin), DONE, ""),
    ];
    for (request, outcome, allowed) in cases {
        let answer = asker.expect(&home.root, request, outcome).await;
        asker.same(&answer, "the origin", answer.header("access-control-allow-origin"), allowed);
    }
}

async fn ask(asker: &mut Asker, home: &Tenant, rules: &[Rule]) {
    let (origin, is_preflight) = (asker.one(&ORIGINS), !asker.draws.once_in(3));
    let (method, count) = if is_preflight { (asker.one(&METHODS), asker.draws.one_of(3)) } else { (asker.one(&["GET", "HEAD"]), 0) };
    let headers = asker.some(count, ["x-amz-date", "X-Amz-Meta-A", "content-type", "range"]);
    let granted = rules.iter().find_map(|rule| rule.grants(origin, method, &headers));
    let answer = if is_preflight {
        let mut request = home.object("OPTIONS", "key").header("origin", origin).header("access-control-request-method", method);
        request.headers.extend((count > 0).then(|| ("access-control-request-headers".to_owned(), headers.join(" ,"))));
        asker.expect(&Signer::Anonymous, request, if granted.is_some() { OK } else { FORBIDDEN }).await
    } else {
        let (signer, outcome) = asker.one(&[(&home.root, OK), (&Signer::Anonymous, DENIED)]);
        asker.expect(signer, home.object(method, "key").header("origin", origin), outcome).await
    };
    shows(asker, &answer, granted.unwrap_or_default());
}

fn shows(asker: &mut Asker, answer: &Answer, granted: [String; 6]) {
    let names = ["allow-origin", "allow-credentials", "allow-methods", "allow-headers", "expose-headers", "max-age"];
    asker.same(answer, "what is granted", names.map(|name| answer.header(&format!("access-control-{name}")).to_owned()), granted);
    asker.same(answer, "Vary", answer.header("vary"), "Origin, Access-Control-Request-Headers, Access-Control-Request-Method");
}

impl Rule {
    fn draw(asker: &mut Asker) -> Rule {
        let counts = [1 + asker.draws.one_of(2), 2 + asker.draws.one_of(3), asker.draws.one_of(4), asker.draws.one_of(3)];
        Rule {
            origins: asker.some(counts[0], ALLOWED_ORIGINS),
            methods: asker.some(counts[1], METHODS),
            headers: asker.some(counts[2], ["*", "x-amz-*", "Content-Type", "*-date"]),
            exposed: asker.some(counts[3], ["ETag", "x-amz-version-id"]),
            max_age_s: asker.one(&[None, Some(0), Some(600)]),
        }
    }

    /// Sorted by name.
    fn elements(&self) -> Vec<(&'static str, String)> {
        let names = ["AllowedHeader", "AllowedMethod", "AllowedOrigin", "ExposeHeader"];
        let lists = names.into_iter().zip([&self.headers, &self.methods, &self.origins, &self.exposed]);
        let listed = lists.flat_map(|(name, list)| list.iter().map(move |text| (name, (*text).to_owned())));
        listed.chain(self.max_age_s.map(|seconds| ("MaxAgeSeconds", seconds.to_string()))).collect()
    }

    /// The values of the headers in [`shows`], if the rule fits. An origin has no path.
    fn grants(&self, origin: &str, method: &str, headers: &[&str]) -> Option<[String; 6]> {
        let pattern =
            self.origins.iter().find(|pattern| origin.matches('/').count() == 2 && matches(pattern.as_bytes(), origin.as_bytes()))?;
        let is_allowed =
            |name: &&str| self.headers.iter().any(|own| matches(own.to_lowercase().as_bytes(), name.to_lowercase().as_bytes()));
        let (origin, credentials) = if *pattern == "*" { ("*", "") } else { (origin, "true") };
        let (asked, max_age) = (headers.join(", ").to_lowercase(), self.max_age_s.map(|seconds| seconds.to_string()).unwrap_or_default());
        let granted = [origin.to_owned(), credentials.to_owned(), self.methods.join(", "), asked, self.exposed.join(", "), max_age];
        (self.methods.contains(&method) && headers.iter().all(is_allowed)).then_some(granted)
    }
}
