//! MinIO's health checks of the cluster, while drives are missing.

mod slow {
    use crate::from_minio::{anonymous, ask, server};
    use crate::machines::eventually;
    use jepsen_like::s3::Request;

    #[test]
    fn the_cluster_checks_pass_a_degraded_store_and_fail_an_unreadable_one() {
        let folder = tempfile::tempdir().unwrap();
        let up = server(folder.path(), "d{1...6} --bucket kept", &[]).unwrap();
        assert_eq!(ask(&up, "auto", Request::object("PUT", "kept", "key").source("x".repeat(100_000))).0, 200);
        up.stop();
        for (gone, expected) in [(&["d5", "d6"][..], [200; 3]), (&["d4"][..], [200, 503, 503])] {
            for drive in gone {
                std::fs::remove_dir_all(folder.path().join(drive)).unwrap();
            }
            let up = server(folder.path(), "d{1...6}", &[]).unwrap();
            eventually(|| {
                let found = ["ready", "cluster", "cluster/read"].map(|check| anonymous(&up, "GET", &format!("/minio/health/{check}")).0);
                if found == expected { Ok(()) } else { Err(format!("{found:?} after the loss of {gone:?}")) }
            });
            up.stop();
        }
    }
}
