//! Runs the commands of the manual's page "Deploying a cluster" while a client writes.

mod slow {
    use crate::machines::{Machines, documented_blocks, eventually};
    use jepsen_like::s3::{Client, Content};
    use runtime::process::block_on;
    use std::sync::{Arc, Mutex, Weak};
    use std::time::Duration;

    const PAGE: &str = include_str!("../../../docs/operating/deploy.md");
    const BUCKET: &str = "ledger";
    const SURVIVES_A_ZONE: &str = "reads and writes survive the loss of any one zone";

    #[derive(Default)]
    struct Ledger {
        gateways: Vec<Arc<Client>>,
        acknowledged: Vec<u64>,
    }

    fn content(number: u64) -> Content {
        Content::new(number, if number.is_multiple_of(3) { 2000 } else { 60_000 })
    }

    /// Writes through each gateway in turn, until the ledger is dropped.
    async fn write(ledger: Weak<Mutex<Ledger>>) {
        for number in 0.. {
            runtime::time::sleep(Duration::from_millis(200)).await;
            let Some(ledger) = ledger.upgrade() else { return };
            let gateways = ledger.lock().unwrap().gateways.clone();
            let Some(client) = gateways.iter().cycle().nth(number as usize) else { continue };
            if client.put(BUCKET, &number.to_string(), content(number)).await.is_ok() {
                ledger.lock().unwrap().acknowledged.push(number);
            }
        }
    }

    fn await_writes(ledger: &Mutex<Ledger>) {
        let count = || ledger.lock().unwrap().acknowledged.len();
        let wanted = count() + 10;
        eventually(|| if count() >= wanted { Ok(()) } else { Err("writes are not acknowledged".to_owned()) });
    }

    /// Only a 503 is tried again.
    async fn read_back(client: Client, ledger: &Mutex<Ledger>) {
        let (acknowledged, mut retries) = (ledger.lock().unwrap().acknowledged.clone(), 0..20);
        for number in acknowledged {
            let reply = loop {
                match client.get_stream(BUCKET, &number.to_string()).await {
                    Err(error) if error.status() == Some(503) && retries.next().is_some() => {
                        runtime::time::sleep(Duration::from_secs(1)).await
                    }
                    reply => break reply.unwrap_or_else(|error| panic!("object {number}: {error}")),
                }
            };
            reply.verify(content(number)).await.unwrap();
        }
    }

    fn type_in(machines: &mut Machines, machine: &str, line: &str, ledger: &Mutex<Ledger>) {
        eprintln!("{machine}$ {line}");
        if line == "keepstone node" || line.starts_with("keepstone node join") {
            machines.serve(machine, line);
            if line == "keepstone node" {
                block_on(machines.client(machine).create_bucket(BUCKET)).unwrap();
            }
            ledger.lock().unwrap().gateways.push(Arc::new(machines.client(machine)));
        } else if line == "keepstone status" {
            machines.until(machine, line, SURVIVES_A_ZONE);
        } else {
            let printed = machines.run(machine, line);
            assert!(!line.contains("node remove") || printed.contains("safe to wipe"), "{printed}");
        }
    }

    #[test]
    fn the_page_leads_from_one_machine_to_three_zones_without_it_and_loses_nothing() {
        let (mut machines, ledger) = (Machines::new(), Arc::<Mutex<Ledger>>::default());
        let written = Arc::downgrade(&ledger);
        std::thread::spawn(move || block_on(write(written)));
        for (machine, lines) in documented_blocks(PAGE) {
            lines.lines().for_each(|line| type_in(&mut machines, machine, line, &ledger));
            await_writes(&ledger);
        }
        machines.logs("a1", "node 1 was removed");
        machines.until("g1", "keepstone status", SURVIVES_A_ZONE);

        machines.stop("b1", "KILL");
        await_writes(&ledger);
        block_on(read_back(machines.client("g1"), &ledger));

        // A cold start without any founder, and without another zone.
        ["c1", "a2", "g1"].iter().for_each(|machine| machines.stop(machine, "KILL"));
        ["b1", "a2", "g1"].iter().for_each(|machine| machines.start(machine, "keepstone node"));
        machines.logs("g1", "serves S3");
        await_writes(&ledger);
        block_on(read_back(machines.client("g1"), &ledger));
        machines.run("c1", "keepstone access-key list");

        // A machine may be wiped before its node has noted the removal.
        machines.run("g1", "rm -r /etc/keepstone/node.state");
        machines.run("b1", "keepstone node remove 5");
        machines.logs("g1", "node 5 was removed");
    }
}
