//! [`UnwalkedSchemes`]: what volumes owe between a change of the class and the walk that corrects their marks.

use control::MapHead;
use protocol::Scheme;
use std::collections::BTreeSet;

/// The schemes that STANDARD has had since the root leader last walked the volumes. A volume may have been marked under any of them.
#[derive(Clone, Default)]
pub(super) struct UnwalkedSchemes(BTreeSet<Scheme>);

impl UnwalkedSchemes {
    /// With the class of `head`, in a cluster that was founded with the scheme `founding`.
    pub(super) fn following(&self, head: &MapHead, founding: Scheme) -> UnwalkedSchemes {
        let mut schemes = BTreeSet::new();
        if head.walked < head.reshaped {
            schemes.extend(self.0.iter().copied().chain((head.walked == 0).then_some(founding)));
        }
        schemes.insert(head.class.scheme);
        UnwalkedSchemes(schemes)
    }

    /// Whether all of them survive the loss of one of so many `domains`.
    pub(super) fn survive(&self, domains: usize) -> bool {
        self.0.iter().all(|scheme| survives(*scheme, domains))
    }
}

/// Whether an even spread of `scheme` survives the loss of one of so many `domains`.
pub(super) fn survives(scheme: Scheme, domains: usize) -> bool {
    scheme.total().div_ceil(domains) <= scheme.parity()
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::StorageClass;
    use protocol::{ClusterId, NodeId};
    use std::collections::BTreeMap;

    #[test]
    fn a_new_scheme_of_the_class_raises_what_volumes_owe_only_with_the_walk() {
        // Of these, only `narrow` survives one of two zones.
        let [wide, narrow]: [Scheme; 2] = ["rs(4,2)", "rs(2,2)"].map(|scheme| scheme.parse().unwrap());
        let mut schemes = UnwalkedSchemes::default();
        let steps = [
            (narrow, 2, 0, false),
            (narrow, 2, 2, true),
            (narrow, 4, 2, true),
            (wide, 5, 2, false),
            (narrow, 6, 2, false),
            (narrow, 6, 6, true),
        ];
        for (scheme, reshaped, walked, is_owed) in steps {
            let head = MapHead {
                cluster: ClusterId(1),
                version: 9,
                mark: None,
                class: StorageClass { scheme, survives: None },
                voters: 3,
                balance_paused: false,
                reshaped,
                walked,
                indexed: true,
                last_node: NodeId(2),
                media: String::new(),
                classes: BTreeMap::new(),
                redefined: reshaped,
            };
            schemes = schemes.following(&head, wide);
            assert_eq!((schemes.survive(2), schemes.survive(3)), (is_owed, true), "{scheme} at {reshaped}, walked {walked}");
        }
    }
}
