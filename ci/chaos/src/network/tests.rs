//! Real packets between real namespaces. No claim has an upper bound in time: `PATIENCE` only ends a test that has failed.

use super::*;
use crate::isolation::{run_tool, skipped};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::time::Instant;

const PATIENCE: Duration = Duration::from_secs(120);
const A: End = End::Node(0);
const B: End = End::Node(1);

fn isolated(test: impl FnOnce() + Send) {
    if !skipped() {
        let run = || {
            test();
            Ok(())
        };
        Namespace::new().unwrap().within(run).unwrap();
    }
}

fn with_network(test: impl FnOnce(&Network) + Send) {
    isolated(|| test(&Network::new(2, 1).unwrap()));
}

/// Asserts that datagrams pass in all directions but those of `silent`.
fn assert_silent(network: &Network, silent: &[(End, End)]) {
    let bind = |end: End| network.namespace(end).within(|| UdpSocket::bind((end.address(), 0))).unwrap();
    for (from, to) in Cut::both(&network.everybody(), &network.everybody()).directions() {
        let (receiver, open) = (bind(to), !silent.contains(&(from, to)));
        receiver.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let (sender, start) = (bind(from), Instant::now());
        let passes = || sender.send_to(b"x", receiver.local_addr().unwrap()).unwrap() == 1 && receiver.recv(&mut [0]).is_ok();
        assert!(open || !passes(), "{from:?} reaches {to:?}");
        while open && !passes() {
            assert!(start.elapsed() < PATIENCE, "{from:?} does not reach {to:?}");
        }
    }
}

fn connect(network: &Network, from: End, to: End) -> [TcpStream; 2] {
    let listener = network.namespace(to).within(|| TcpListener::bind((to.address(), 0))).unwrap();
    let near = network.namespace(from).within(|| TcpStream::connect(listener.local_addr()?)).unwrap();
    let streams = [near, listener.accept().unwrap().0];
    for stream in &streams {
        stream.set_read_timeout(Some(PATIENCE)).and_then(|()| stream.set_write_timeout(Some(PATIENCE))).unwrap();
    }
    streams
}

/// How long `bytes` take to arrive, unchanged.
fn transfer([near, far]: &mut [TcpStream; 2], bytes: usize) -> Duration {
    let sent: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
    let (mut received, start) = (vec![0; bytes], Instant::now());
    std::thread::scope(|scope| {
        scope.spawn(|| near.write_all(&sent).unwrap());
        far.read_exact(&mut received).unwrap();
    });
    assert!(sent == received);
    start.elapsed()
}

#[test]
fn a_command_runs_at_its_node_with_no_route_out() {
    with_network(|network| {
        let mut command = Command::new("ip");
        network.place(1, command.arg("route"));
        let routes = run_tool(&mut command, "").unwrap();
        assert!(routes.lines().count() == 1 && routes.starts_with("10.77.0.0/24") && routes.contains("src 10.77.0.2 "), "{routes}");
    });
}

#[test]
fn overlapping_partitions_heal_separately() {
    with_network(|network| {
        network.block(1, &Cut::both(&[A], &network.nodes())).unwrap();
        network.block(2, &Cut::one_way(&network.everybody(), &[B])).unwrap();
        assert_silent(network, &[(A, B), (B, A), (End::Clients, B)]);
        network.heal(1).unwrap();
        assert_silent(network, &[(A, B), (End::Clients, B)]);
        network.heal(2).unwrap();
        assert_silent(network, &[]);
    });
}

#[test]
fn relayed_directions_lose_packets_and_obey_partitions() {
    with_network(|network| {
        network.shape(1, &Cut::both(&[A], &network.everybody()), &Link::default()).unwrap();
        network.shape(2, &Cut::one_way(&[A], &[B]), &Link { loss: 1.0, ..Link::default() }).unwrap();
        network.block(3, &Cut::one_way(&[End::Clients], &[A])).unwrap();
        assert_silent(network, &[(A, B), (End::Clients, A)]);
        network.heal_all().unwrap();
        assert_silent(network, &[]);
    });
}

#[test]
fn an_open_connection_is_slowed_and_keeps_its_bytes() {
    with_network(|network| {
        let (mut streams, cut, delay) = (connect(network, A, B), Cut::both(&[A], &[B]), Duration::from_millis(100));
        network.shape(1, &cut, &Link { latency: delay..delay * 2, ..Link::default() }).unwrap();
        assert!(transfer(&mut streams, 1) >= delay);
        network.shape(2, &cut, &Link { bytes_per_second: Some(500_000), ..Link::default() }).unwrap();
        assert!(transfer(&mut streams, 500_000) >= Duration::from_secs(1));
        network.heal_all().unwrap();
        transfer(&mut streams, 500_000);
    });
}

#[test]
fn a_slow_accept_delays_a_new_connection() {
    with_network(|network| {
        let pause = Duration::from_millis(300);
        network.slow_accept(1, &[0], pause).unwrap();
        let start = Instant::now();
        connect(network, End::Clients, A);
        assert!(start.elapsed() >= pause);
    });
}

#[test]
fn a_reset_reaches_both_sides_across_a_partition_and_spares_others() {
    with_network(|network| {
        let (struck, mut spared) = ([connect(network, A, B), connect(network, End::Clients, A)], connect(network, End::Clients, B));
        network.block(1, &Cut::both(&[A], &[B])).unwrap();
        network.reset_connections(&Cut::one_way(&[A], &network.everybody())).unwrap();
        for mut stream in struck.into_iter().flatten() {
            assert!(matches!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset));
        }
        transfer(&mut spared, 1);
    });
}

#[test]
fn one_network_follows_another() {
    isolated(|| (0..2).for_each(|seed| assert_silent(&Network::new(1, seed).unwrap(), &[])));
}

#[test]
fn a_namespace_without_the_mark_of_a_run_is_refused() {
    isolated(|| {
        Namespace::of_run().unwrap().ip("link set lo alias other\n").unwrap();
        assert!(matches!(Network::new(1, 1), Err(Error::Refused(_))));
    });
}

#[test]
fn values_out_of_bounds_are_refused() {
    with_network(|network| {
        assert!(matches!(Network::new(NODES_MAX + 1, 1), Err(Error::Refused(_))));
        for link in [Link { loss: f64::NAN, ..Link::default() }, Link { bytes_per_second: Some(0), ..Link::default() }] {
            assert!(matches!(network.shape(1, &Cut::both(&[A], &[B]), &link), Err(Error::Refused(_))));
        }
    });
}
