//! The benchmark of the root group, at a small size.

mod slow {
    #[test]
    fn every_phase_ends_with_eighteen_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let mut bench = std::process::Command::new(env!("CARGO_BIN_EXE_bench"));
        let output = bench.args(["--quick", "--only", "root", "--nodes", "18", "--out"]).arg(folder.path()).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains("18 nodes, join: ") && !log.contains("STOPPED") && !log.contains("WRONG"), "{log}");
    }
}
