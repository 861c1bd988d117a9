//! The drills `rows`, `garbage` and `fences`. The real client of partitions talks to their real state machines, which run on rows in memory and without Raft.
//!
//! Two buckets share up to three partitions. They get drawn commands and queries of every kind, and a model predicts each field of each
//! answer. In the end both are removed, and must leave no row behind.
//!
//! - A refusal changes no row. A bucket is filled beyond a page, a reply or a step.
//! - Groups are busy, leaderless or of an older release, lose replies or go back in time. A command is applied at most once, and never if
//!   the client says that it was not.
//! - Fixed cases try command versions 1 and 2, large limits and years of marks. The work of one command or query stays within its bound.
//! - Each kind of command and query meets a row that does not decode. It fails or stops the replica, and never passes over the row.

mod bounds;
mod calls;
mod classes;
mod draw;
mod edges;
mod expiry;
mod fences;
mod garbage;
mod host;
mod listings;
mod model;
mod objects;
mod self_copies;
mod settings;
mod unreadable;
mod uploads;
mod walks;

use crate::Verdict;
use draw::Draw;
use model::Model;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use sim_base::outsider::Outsider;

const STEPS: usize = 2000;

/// Which steps are drawn for the model.
#[derive(Clone, Copy)]
pub(crate) enum Focus {
    /// Commands and queries of every kind, and the fixed cases.
    Everything,
    Garbage,
    Fences,
}

pub(crate) async fn run(focus: Focus, mut random: ChaCha12Rng) -> Verdict {
    let machine = Machine::start("rows-drill", Outsider::RowsDrill.address(), Vec::new(), std::future::pending::<()>);
    let mut draw = move || Draw::new(ChaCha12Rng::seed_from_u64(random.random()));
    let verdict = machine.spawn(async move {
        if matches!(focus, Focus::Everything) {
            edges::run(&mut draw())?;
            unreadable::run(&mut draw())?;
            bounds::run(&mut draw())?;
            calls::run(&mut draw()).await?;
        }
        if matches!(focus, Focus::Garbage) {
            self_copies::beside_a_walk()?;
        }
        let mut model = Model::open(draw()).await?;
        match focus {
            Focus::Everything => everything(&mut model).await?,
            Focus::Garbage => model.make_garbage().await?,
            Focus::Fences => model.fence_buckets().await?,
        }
        model.host.verdict()
    });
    let verdict = verdict.await;
    crate::end_machines(&[machine], verdict).await
}

async fn everything(model: &mut Model) -> Verdict {
    for number in 0..STEPS {
        step(model, number).await.map_err(|text| format!("step {number}: {text}"))?;
    }
    crowd(model).await.map_err(|text| format!("in a crowded bucket: {text}"))?;
    model.remove_buckets().await
}

async fn step(model: &mut Model, number: usize) -> Verdict {
    if model.draw.chance(0.05) {
        model.change_buckets();
    }
    let (key, group) = (model.draw.key(), model.draw.one(model.bucket.at.partitions.without_children()));
    match model.draw.below(100) {
        0..18 => model.put(&key).await?,
        18 => model.offer_doubtful_blobs(&key).await?,
        19..30 => model.delete(&key).await?,
        30..38 => model.amend(&key).await?,
        38..41 => model.restore(&key).await?,
        41 => model.end_overdue(group).await?,
        42..47 => model.begin(&key).await?,
        47..59 => model.put_part().await?,
        59..65 => model.end_upload().await?,
        65..71 => model.configure(number).await?,
        71..76 => model.draw.pass_time(),
        76..80 => model.mark(group).await?,
        80..85 => model.expire(group).await?,
        85..92 => model.list().await?,
        92..94 => model.rebind(group).await?,
        94 => model.walk_stored(group).await?,
        95 => model.rewrap(group).await?,
        96 => model.collect(group).await?,
        97 => model.host.recover(group)?,
        _ => model.deliver(group).await?,
    }
    model.read(&key).await
}

/// Fill a bucket beyond what one page, reply or step takes.
async fn crowd(model: &mut Model) -> Verdict {
    let key = model.draw.key();
    match model.draw.below(6) {
        0 | 1 => {
            model.keep_newer_versions().await?;
            for _ in 0..500 {
                model.put(&key).await?;
            }
        }
        2 => {
            for number in 0..1100 {
                model.put_plainly(&format!("a/{number}")).await?;
            }
        }
        3 => {
            for _ in 0..400 {
                model.begin(&key).await?;
            }
        }
        4 => model.upload_large_rows(&key).await?,
        _ => return Ok(()),
    }
    model.list_all().await?;
    for &group in model.bucket.at.partitions.clone().without_children() {
        model.walk_stored(group).await?;
        model.rewrap(group).await?;
        model.mark(group).await?;
        (0..20).for_each(|_| model.draw.pass_time());
        model.expire(group).await?;
        model.end_overdue(group).await?;
    }
    model.list_all().await
}
