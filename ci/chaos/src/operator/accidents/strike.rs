//! Causes the accidents. Each stops the nodes that it touches, and those then start by themselves, as after a reboot.
//! Only a *pulled* disk fails under a node that runs on, also through its replacement: a restart would hide what the node has not reopened.

use libc::{SIGKILL, SIGTERM};

use super::draw::{Accident, AccidentKind};
use super::ledger::Ledger;
use super::plan::PrintedPlan;
use super::site::{DiskState, InstalledRelease, PATIENCE, PAUSE, Site};
use crate::operator::failure::{Failure, violation};
use crate::wait;

/// The store must be well before.
pub(super) fn cause(episode: &[Accident], site: &mut Site, ledger: &mut Ledger) -> Result<(), Failure> {
    for accident in episode {
        site.note(&format!("ACCIDENT: {accident}"));
        cause_one(*accident, site, ledger)?;
    }
    Ok(site.boot()?)
}

fn cause_one(Accident { kind, machine, disk }: Accident, site: &mut Site, ledger: &mut Ledger) -> Result<(), Failure> {
    use AccidentKind::*;
    let others = Vec::from_iter(site.all().filter(|other| *other != machine));
    match kind {
        MetadataSetBack => site.stop(site.all(), SIGTERM)?,
        NewAddresses | MetadataLost | MetadataLostMidUpgrade => site.stop(site.all(), SIGKILL)?,
        TwoMachinesWiped => site.stop(others.clone(), SIGKILL)?,
        FirstDiskPulled | DiskPulled => {}
        _ => site.stop([machine], SIGKILL)?,
    }
    match kind {
        PowerCut => site.machines[machine].is_off = true,
        DiskUnmounted => site.set_disk(machine, disk, DiskState::Unmounted)?,
        DiskReadOnly => site.set_disk(machine, disk, DiskState::ReadOnly)?,
        DiskDead => site.set_disk(machine, disk, DiskState::Dead)?,
        FirstDiskPulled | DiskPulled => {
            site.machines[machine].swaps_disks_running = true;
            site.set_disk(machine, disk, DiskState::Dead)?;
            // The node checks the paths of its drives several times a second. Until then, their open files still answer.
            std::thread::sleep(PAUSE);
            ledger.check(site, &[])?;
            site.note("all versions are read without that disk, and without a command");
        }
        DiskSwapped => site.set_disk(machine, disk, DiskState::New)?,
        FoldersReordered => site.machines[machine].disks.reverse(),
        SystemDiskLost => site.shell(&format!("rm -r {}/etc/*", site.machines[machine].home))?,
        OldBinary => site.machines[machine].release = InstalledRelease::Stale,
        NewAddresses => {
            site.all().try_for_each(|one| site.shell(&format!("ip address delete {}/32 dev lo", site.address(one))))?;
            site.subnet += 1;
            site.all().try_for_each(|one| site.shell(&format!("ip address add {}/32 dev lo", site.address(one))))?;
        }
        StatesDamaged => {
            let folder = &site.machines[machine].disks[disk].folder;
            site.shell(&format!(r"find {folder} -name '*.redb' -exec dd if=/dev/urandom of={{}} bs=4096 count=4 conv=notrunc \;"))?;
        }
        MetadataLost => for_each_raft_folder(site, "rm -r $raft")?,
        MetadataLostMidUpgrade => {
            site.machines[machine].release = InstalledRelease::Tested;
            for_each_raft_folder(site, "rm -r $raft")?;
        }
        MetadataSetBack => {
            for_each_raft_folder(site, "mkdir -p old$raft; cp -aT --sparse=always $raft old$raft")?;
            site.boot()?;
            site.insist(0, "status")?;
            ledger.write(site, 0)?;
            site.stop(site.all(), SIGTERM)?;
            for_each_raft_folder(site, "rm -r $raft; mv old$raft $raft")?;
        }
        TwoMachinesWiped => others.iter().try_for_each(|other| site.set_disk(*other, 0, DiskState::New))?,
        EarlyRestore => {
            ledger.write(site, others[0])?;
            site.stop(others, SIGKILL)?;
            site.start(&[machine])?;
            restore_alone(site, machine)?;
            ledger.insist_on_all();
        }
    }
    Ok(())
}

/// Runs `script` with each drive's folder `raft` in the variable of that name.
fn for_each_raft_folder(site: &Site, script: &str) -> crate::error::Result<()> {
    site.shell(&format!("for raft in $(find {} -type d -name raft); do {script}; done", site.all_folders()))
}

/// The mistake: the other machines are only off.
fn restore_alone(site: &Site, machine: usize) -> Result<(), Failure> {
    let restore = || {
        let plan =
            PrintedPlan::ask(site, machine, "recover").ok().filter(|plan| plan.own_step().is_some_and(|step| step.kind == "restore"));
        plan.is_some_and(|plan| site.run(machine, &plan.line_to_apply()).is_ok_and(|ran| ran.succeeded))
    };
    if wait::until(PATIENCE, PAUSE, restore) {
        Ok(())
    } else {
        violation("command-succeeds", "the last machine takes no restore".to_owned())
    }
}
