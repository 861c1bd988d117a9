//! Each condition and each kind of damage has its effect on the model, and ends.

use super::{read, with_file};
use crate::drives::{Condition, CutEffect, Damage};

#[test]
fn a_full_drive_stops_a_write_midway_and_reuses_freed_space() {
    let (mut model, ino) = with_file("f", &[1; 4096], 1);
    model.begin(Condition::Full { free: 4096 });
    assert_eq!(model.allocate(ino, 0..9000), Err(libc::ENOSPC));
    assert_eq!(model.write(ino, 0, &[2; 9000]), Ok(8192));
    assert_eq!(model.write(ino, 8192, b"x"), Err(libc::ENOSPC));
    model.image.inode(ino).unwrap().content.punch(0..4096);
    assert_eq!(model.write(ino, 8192, b"x"), Ok(1));
    model.end(Condition::Full { free: 4096 });
    assert_eq!(model.free_pages(), 254);
}

#[test]
fn a_condition_lasts_until_the_last_equal_one_ends() {
    let opens = Condition::OpensFail { prefix: "f" };
    for (condition, errno) in
        [(Condition::Gone, libc::EIO), (Condition::ReadOnly, libc::EROFS), (Condition::WritesFail, libc::EIO), (opens, libc::EMFILE)]
    {
        let (mut model, ino) = with_file("f", b"x", 1);
        model.begin(condition);
        model.begin(condition);
        for outcome in [Err(errno), Ok(1)] {
            model.end(condition);
            assert_eq!(model.open(ino, true).and_then(|()| model.write(ino, 0, b"y")), outcome);
        }
    }
}

#[test]
fn a_lying_sync_and_a_failed_sync_lose_data() {
    let (mut model, ino) = with_file("f", &[1; 16384], 1);
    model.write(ino, 0, &[2; 16384]).unwrap();
    model.damage(Damage::SyncError, "");
    assert_eq!([model.sync(ino), model.sync(ino)], [Err(libc::EIO), Ok(())]);
    assert!(read(&mut model, "f").contains(&1));
    model.begin(Condition::SyncsLie);
    model.write(ino, 0, &[3]).unwrap();
    model.sync(ino).unwrap();
    model.cut_power(CutEffect::Dropped);
    assert!(!read(&mut model, "f").contains(&3));
}

#[test]
fn rot_hits_its_number_of_sectors_and_outlasts_a_power_cut() {
    for (damage, sectors) in [(Damage::BitRot, 1), (Damage::StateRot, 24), (Damage::Ruin, 32)] {
        let (mut model, ino) = with_file("f.redb", &[1; 16384], 1);
        assert_eq!(model.damage(damage, "slots"), None);
        model.damage(damage, "f").unwrap();
        model.write(ino, 16384, b"x").unwrap();
        model.cut_power(CutEffect::Dropped);
        assert_eq!(read(&mut model, "f.redb").chunks(512).filter(|sector| **sector != [1; 512]).count(), sectors);
        assert_eq!(with_file("superblock-b", &[1; 512], 1).0.damage(damage, ""), None);
    }
}

#[test]
fn a_bad_sector_fails_until_it_is_overwritten() {
    let (mut model, ino) = with_file("f", &[1; 512], 1);
    model.damage(Damage::SectorError, "");
    assert_eq!([model.read(ino, 0, 1), model.read(ino, 511, 1)], [Err(libc::EIO), Err(libc::EIO)]);
    model.write(ino, 0, &[2; 512]).unwrap();
    assert_eq!(read(&mut model, "f"), [2; 512]);
}

#[test]
fn armed_damage_strikes_once_and_only_under_its_prefix() {
    let cases = [
        (Damage::ReadError, [Err(libc::EIO), Ok(2)]),
        (Damage::MisdirectedRead, [Ok(2), Ok(2)]),
        (Damage::LostWrite, [Ok(1), Ok(2)]),
        (Damage::MisdirectedWrite, [Ok(1), Ok(3)]),
    ];
    for (damage, expected) in cases {
        let (mut model, ino) = with_file("f", &[[1; 512], [2; 512]].concat(), 1);
        model.damage(damage, "slots");
        model.damage(damage, "f");
        model.write(ino, 0, &[3]).unwrap();
        assert_eq!([0, 512].map(|at| model.read(ino, at, 1).map(|data| data[0])), expected, "{damage:?}");
        model.write(ino, 0, &[4]).unwrap();
        assert_eq!(model.read(ino, 0, 1), Ok(vec![4]));
        assert_eq!(model.armed(), [(damage, "slots".to_owned())]);
    }
}
