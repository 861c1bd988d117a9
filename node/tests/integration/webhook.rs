//! A webhook on loopback that records what it is sent.

use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// In place of a status: the request is read and never answered.
pub(crate) const SILENCE: u16 = 0;

pub(crate) struct Webhook {
    pub url: String,
    status: Arc<AtomicU16>,
    posts: mpsc::Receiver<Post>,
}

pub(crate) struct Post {
    pub head: String,
    pub body: Value,
    answered: u16,
}

impl Webhook {
    pub(crate) fn start(status: u16) -> Webhook {
        Webhook::start_with(status, |_, status| status)
    }

    /// `decide` gets each body and the status that is set, and returns the status to answer.
    pub(crate) fn start_with(status: u16, decide: impl Fn(&Value, u16) -> u16 + Clone + Send + 'static) -> Webhook {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/hidden-path", listener.local_addr().unwrap());
        let (sender, posts) = mpsc::channel();
        let webhook = Webhook { url, status: Arc::new(AtomicU16::new(status)), posts };
        let status = webhook.status.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (status, sender, decide) = (status.clone(), sender.clone(), decide.clone());
                std::thread::spawn(move || serve(stream, |body| decide(body, status.load(Ordering::SeqCst)), &sender));
            }
        });
        webhook
    }

    pub(crate) fn answer(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    /// The next post that got the status that is now set.
    pub(crate) fn next(&self) -> Post {
        loop {
            let post = self.posts.recv_timeout(Duration::from_secs(90)).expect("a post");
            if post.answered == self.status.load(Ordering::SeqCst) {
                return post;
            }
        }
    }
}

fn serve(stream: TcpStream, decide: impl Fn(&Value) -> u16, posts: &mpsc::Sender<Post>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            reader.read_line(&mut head).ok().filter(|read| *read > 0)?;
        }
        let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: "))?.parse().ok()?];
        reader.read_exact(&mut body).ok()?;
        let body = serde_json::from_slice(&body).unwrap();
        let answered = decide(&body);
        posts.send(Post { head, body, answered }).ok()?;
        if answered != SILENCE {
            reader.get_mut().write_all(format!("HTTP/1.1 {answered} So\r\ncontent-length: 0\r\n\r\n").as_bytes()).ok()?;
        }
    }
}
