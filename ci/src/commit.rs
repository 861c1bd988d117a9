//! Tests the commit that `node/build.rs` records, in repositories of its own.

#[allow(dead_code, reason = "its `main` is cargo's to call")]
#[path = "../../node/build.rs"]
mod script;

use std::process::Command;

#[test]
fn the_commit_is_right_or_unknown_and_each_new_one_is_noticed() {
    let folder = std::env::temp_dir().join(format!("keepstone-commit-{}", std::process::id()));
    std::fs::create_dir_all(folder.join("unpacked")).unwrap();
    let run = |line: &str| {
        let line = format!("git() {{ command git -c user.name=t -c user.email=t@example.com -c commit.gpgsign=false \"$@\"; }}; {line}");
        let mut shell = Command::new("sh");
        let output =
            shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).args(["-ec", &line]).current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let commit = |place: &str| script::commit(&folder.join(place)).map(|(commit, _)| commit);
    let head = |place: &str| run(&format!("git -C {place} rev-parse HEAD"))[..12].to_owned();
    assert_eq!(commit("."), None);
    run("git init -q -b main; echo 1 >Cargo.toml; git add .; git commit -qm first; touch .cargo-ok");
    assert_eq!((commit("."), commit("unpacked")), (Some(head(".")), None));

    let ways =
        [(".", "true"), (".", "git pack-refs --all"), (".", "git checkout -q --detach"), ("linked", "git worktree add -q -b b linked")];
    for (place, before) in ways {
        run(before);
        let (_, watched) = script::commit(&folder.join(place)).unwrap();
        let watched = watched.iter().filter(|path| path.exists()).map(|path| format!("'{}'", path.display())).collect::<Vec<_>>().join(" ");
        run(&format!("find {watched} -exec touch -d 2000-01-01 {{}} +; git -C {place} commit -qm next --allow-empty"));
        assert_ne!(run(&format!("find {watched} -newermt 2001-01-01")), "", "after {before}");
        assert_eq!(commit(place), Some(head(place)));
    }
    run("echo 2 >Cargo.toml");
    assert_eq!(commit("."), Some(head(".") + "+changes"));
    std::fs::remove_dir_all(folder).unwrap();
}
