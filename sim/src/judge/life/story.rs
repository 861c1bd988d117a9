//! [`Story`]: the events in the life of a key, blob or group, as lines. Pure.

/// Something that happened, perhaps in several places at once.
struct Event {
    at_ns: u64,
    verb: &'static str,
    what: String,
    places: Vec<String>,
}

#[derive(Default)]
pub struct Story {
    events: Vec<Event>,
}

impl Story {
    /// Adds an event. Those that differ only in their place share a line.
    pub fn add(&mut self, at_ns: u64, verb: &'static str, what: String, place: Option<String>) {
        let mut at_once = self.events.iter_mut().rev().take_while(|event| event.at_ns == at_ns);
        match at_once.find(|event| event.verb == verb && event.what == what) {
            Some(event) => event.places.extend(place),
            None => self.events.push(Event { at_ns, verb, what, places: place.into_iter().collect() }),
        }
    }

    /// Times count from `began_ns`, the start of the workloads, as in plans and reports.
    pub fn lines(&self, began_ns: u64) -> Vec<String> {
        let line = |Event { at_ns, verb, what, places }: &Event| {
            let (seconds, colon) = ((*at_ns as f64 - began_ns as f64) / 1e9, if places.is_empty() { "" } else { ": " });
            format!("{seconds:>9.3} s  {verb:<9}  {what}{colon}{}", places.join(", "))
        };
        self.events.iter().map(line).collect()
    }
}
