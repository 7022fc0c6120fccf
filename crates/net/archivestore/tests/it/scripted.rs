//! A server on the loopback address that follows a script.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;

use archivestore::Variables;

pub struct Server {
    pub endpoint: String,
    /// Each request, in lower case.
    pub requests: mpsc::Receiver<String>,
}

/// Sends these responses in order; the last one repeats.
pub fn serve(script: &[(u16, &str)]) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let script: Vec<(u16, String)> = script.iter().map(|(status, body)| (*status, body.to_string())).collect();
    let (seen, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for (turn, connection) in listener.incoming().enumerate() {
            let mut connection = BufReader::new(connection.unwrap());
            let mut head = String::new();
            while connection.read_line(&mut head).unwrap() > 2 {}
            let head = head.to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            connection.read_exact(&mut body).unwrap();
            drop(seen.send(head + &String::from_utf8_lossy(&body).to_lowercase()));
            let (status, body) = &script[turn.min(script.len() - 1)];
            let headers = "connection: close\r\netag: \"1\"\r\nlast-modified: Mon, 01 Jan 2024 00:00:00 GMT";
            let response = format!("HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            connection.get_mut().write_all(response.as_bytes()).unwrap();
        }
    });
    Server { endpoint, requests }
}

pub fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}
