//! Uploads and copies.

use super::{Drawing, PART_BYTES_MIN};
use crate::workload::step::{KeyAddress, Naming, PlannedAction, UploadName};

impl Drawing<'_> {
    pub(super) fn multipart(&mut self) -> PlannedAction {
        let at = self.place();
        match self.draws.below(12) {
            0..=1 => self.reading(at),
            2 => PlannedAction::Head(at),
            3 => PlannedAction::Delete(at),
            4 => PlannedAction::Put { at, bytes: self.telling_bytes() },
            10 => PlannedAction::ListUploads(at.0),
            11 => {
                let other = u32::try_from(self.draws.one_of(self.workload.clients)).expect("few clients");
                self.list_parts(UploadName::LatestOf(other))
            }
            5 if self.workload.clients > 1 => {
                // Another client's upload in progress.
                let other = u32::try_from(self.draws.one_of(self.workload.clients)).expect("few clients");
                let upload = UploadName::LatestOf(other);
                if self.draws.once_in(2) {
                    PlannedAction::Abort { upload }
                } else {
                    PlannedAction::Complete { upload, naming: Naming::All }
                }
            }
            _ => self.upload(at),
        }
    }

    /// A whole upload: its first step now, the others one after another.
    fn upload(&mut self, at: KeyAddress) -> PlannedAction {
        let upload = UploadName::Own(self.number);
        let count = [1, 1, 1, 1, 2, 2, 3][self.draws.one_of(7)];
        // Parts of 5 MiB are dear: some uploads have none and must be refused.
        let too_small = count > 1 && self.draws.once_in(3);
        let mut number = 0;
        let mut parts = Vec::new();
        for part in 0..count {
            number += [1, 1, 1, 2, 700][self.draws.one_of(5)];
            let large = part + 1 < count && !too_small;
            let bytes = if large { PART_BYTES_MIN + self.draws.below(1 << 16) } else { self.telling_bytes() };
            parts.push(PlannedAction::UploadPart { upload, part: number, bytes });
        }
        if self.draws.once_in(4) {
            // Replaced, perhaps before it was first sent.
            parts.push(PlannedAction::UploadPart { upload, part: number, bytes: self.telling_bytes() });
        }
        while !parts.is_empty() {
            let next = self.draws.one_of(parts.len());
            self.waiting.push_back(parts.swap_remove(next));
            if self.draws.once_in(4) {
                let list = self.list_parts(upload);
                self.waiting.push_back(list);
            }
        }
        self.finish(upload);
        PlannedAction::CreateUpload(at)
    }

    pub(super) fn list_parts(&mut self, upload: UploadName) -> PlannedAction {
        PlannedAction::ListParts {
            upload,
            after: [0, 0, 0, 1, 700][self.draws.one_of(5)],
            parts_max: [1000, 1000, 1, 2][self.draws.one_of(4)],
        }
    }

    /// How an upload ends.
    fn finish(&mut self, upload: UploadName) {
        let complete = |naming| PlannedAction::Complete { upload, naming };
        let wrong = [Naming::ButFirst, Naming::Descending, Naming::Strange];
        match self.draws.below(12) {
            // Left as it is.
            0 => return,
            1 => self.waiting.push_back(PlannedAction::Abort { upload }),
            2..=3 => self.waiting.extend([complete(wrong[self.draws.one_of(wrong.len())]), complete(Naming::All)]),
            4..=5 => self.waiting.extend([complete(Naming::All), complete(Naming::All)]),
            6 => self.waiting.extend([complete(Naming::All), PlannedAction::Abort { upload }]),
            _ => self.waiting.push_back(complete(Naming::All)),
        }
        self.waiting.push_back(PlannedAction::CompleteAgain { upload });
    }

    pub(super) fn copying(&mut self) -> PlannedAction {
        let at = self.place();
        match self.draws.below(20) {
            0..=4 => self.reading(at),
            5..=6 => PlannedAction::Delete(at),
            7..=11 => PlannedAction::Put { at, bytes: self.telling_bytes() },
            12..=15 => PlannedAction::Copy { from: self.place(), to: at },
            16..=17 => PlannedAction::CopyOntoItself(at),
            _ => {
                // One part only: parts before the last would have to be large.
                let (upload, from) = (UploadName::Own(self.number), self.place());
                let start_per_mille = if self.draws.once_in(3) { 0 } else { u16::try_from(self.draws.below(1000)).expect("below 1000") };
                let bytes = if self.draws.once_in(3) { u64::MAX } else { self.telling_bytes() };
                self.waiting.extend([
                    PlannedAction::Get(from),
                    PlannedAction::CopyPart { upload, part: 1, from, start_per_mille, bytes },
                    PlannedAction::Complete { upload, naming: Naming::All },
                    PlannedAction::CompleteAgain { upload },
                    PlannedAction::Get(at),
                ]);
                PlannedAction::CreateUpload(at)
            }
        }
    }
}
