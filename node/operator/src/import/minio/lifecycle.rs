//! Restates MinIO's lifecycle rules as S3's, so that one extension does not cost a bucket all its rules.
//!
//! Always holds: a filter keeps all its conditions. Only actions are dropped or delayed.

use remote::{Element, escape};

/// S3's limit on `NewerNoncurrentVersions`.
const NEWER_MAX: u64 = 100;

#[derive(Default)]
pub(in crate::import) struct TranslatedLifecycle {
    /// `None` if no rule is left.
    pub document: Option<String>,
    /// What will not happen here.
    pub losses: Vec<String>,
    /// What will happen later than at MinIO.
    pub delays: Vec<String>,
}

impl TranslatedLifecycle {
    pub(crate) fn new(original: &Element) -> TranslatedLifecycle {
        let mut lifecycle = TranslatedLifecycle::default();
        let rules: String = original.all("Rule").filter_map(|rule| lifecycle.restate(rule)).collect();
        lifecycle.document = (!rules.is_empty()).then(|| format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"));
        lifecycle
    }

    fn restate(&mut self, rule: &Element) -> Option<String> {
        let id = rule.text_of("ID").unwrap_or_default();
        let conditions = conditions_of(rule);
        let selects_objects = conditions.iter().any(|condition| condition.name != "Prefix");
        let mut lose = |what: &str| self.losses.push(format!("rule {id:?} loses {what}"));
        let mut actions = String::new();
        for mut action in rule.children.iter().cloned() {
            let newer = action.text_of("NewerNoncurrentVersions").and_then(|count| count.parse::<u64>().ok());
            match action.name.as_str() {
                "ID" | "Status" | "Filter" | "Prefix" => {}
                _ if action.children.is_empty() => {}
                "Expiration" if selects_objects && action.text_of("ExpiredObjectDeleteMarker") == Some("true") => {
                    lose("ExpiredObjectDeleteMarker, which cannot have a filter on tags or sizes here");
                }
                "Expiration" => {
                    if action.text_of("ExpiredObjectAllVersions") == Some("true") {
                        lose("ExpiredObjectAllVersions, so it only adds a delete marker. Add a NoncurrentVersionExpiration");
                    }
                    action.children.retain(|field| field.name != "ExpiredObjectAllVersions" && field.text != "false");
                    actions.extend((!action.children.is_empty()).then(|| to_xml(&action)));
                }
                "NoncurrentVersionExpiration" if newer > Some(NEWER_MAX) => {
                    lose(&format!("NoncurrentVersionExpiration, which can keep at most {NEWER_MAX} versions here"));
                }
                "NoncurrentVersionExpiration" => {
                    if newer.is_some() && action.child("NoncurrentDays").is_none() {
                        action.children.push(Element { name: "NoncurrentDays".into(), text: "1".into(), children: Vec::new() });
                        self.delays.push(format!("lifecycle rule {id:?} removes surplus versions after one day, not at once"));
                    }
                    actions += &to_xml(&action);
                }
                "AbortIncompleteMultipartUpload" => actions += &to_xml(&action),
                "Transition" | "NoncurrentVersionTransition" => lose("its transition, which names a tier of MinIO"),
                other => lose(&format!("{other}, which only MinIO has")),
            }
        }
        let head: String = rule.all("ID").chain(rule.all("Status")).map(to_xml).collect();
        let filter: String = conditions.iter().copied().map(to_xml).collect();
        let filter = if conditions.len() > 1 { format!("<And>{filter}</And>") } else { filter };
        (!actions.is_empty()).then(|| format!("<Rule>{head}<Filter>{filter}</Filter>{actions}</Rule>"))
    }
}

/// MinIO writes an empty prefix beside other conditions, and takes a rule without a filter.
fn conditions_of(rule: &Element) -> Vec<&Element> {
    let outer = rule.all("Filter").flat_map(|filter| &filter.children).chain(rule.all("Prefix"));
    let all = outer.flat_map(|element| if element.name == "And" { &element.children[..] } else { std::slice::from_ref(element) });
    all.filter(|condition| condition.name != "Prefix" || !condition.text.is_empty()).collect()
}

fn to_xml(element: &Element) -> String {
    let children: String = element.children.iter().map(to_xml).collect();
    format!("<{0}>{1}{children}</{0}>", element.name, escape(&element.text))
}
