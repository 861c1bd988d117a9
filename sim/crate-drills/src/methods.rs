//! The RPC methods that `consensus` and `control` use. Their numbers are part of the format on the wire, so they do not change.

use runtime::rpc::Method;

/// The service of Raft groups.
pub const GROUP_SERVICE: u8 = 2;
pub const MESSAGES: Method = Method(0x0201);
pub const COMMAND: Method = Method(0x0202);
pub const QUERY: Method = Method(0x0203);
pub const PAGE: Method = Method(0x0204);
pub const CHANGE: Method = Method(0x0205);
pub const MEMBERS: Method = Method(0x0206);
pub const CREATE: Method = Method(0x0207);
pub const TAIL: Method = Method(0x0209);
pub const PROOF: Method = Method(0x020a);
pub const MILESTONES: Method = Method(0x0218);
pub const FETCH: Method = Method(0x0220);

/// The service of the root leader.
pub const LEADER_SERVICE: u8 = 3;
/// The standing question for changes in the root group.
pub const WATCH: Method = Method(0x0303);
/// Asks a node for the level that it holds.
pub const HOLD: Method = Method(0x0321);
