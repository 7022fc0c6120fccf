//! A minimal HTTP/1.1 client for tests that control each byte of a request, or read a response while it arrives.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

/// A connection with one request at a time.
pub struct Exchange {
    stream: TcpStream,
    /// Bytes that were read from the socket but not returned yet.
    buffer: VecDeque<u8>,
    status: u16,
    headers: Vec<(String, String)>,
    body: BodyFraming,
}

/// The length of the body.
enum BodyFraming {
    Length(usize),
    /// The remaining bytes of the current chunk; `None` after the last.
    Chunks(Option<usize>),
    Close,
}

impl Exchange {
    /// Connects and sends a request. Does not wait for the response.
    pub fn begin(
        address: &str,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> io::Result<Exchange> {
        let mut exchange = Exchange::connect(address)?;
        exchange.request(address, method, path, headers, body)?;
        Ok(exchange)
    }

    /// Sends a request on this connection. An earlier response must have had a length, and must have been read.
    pub fn request(
        &mut self,
        host: &str,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> io::Result<()> {
        self.headers.clear();
        let mut head = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n");
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        if let Some(body) = body {
            head.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        head.push_str("\r\n");
        self.send(head.as_bytes())?;
        self.send(body.unwrap_or_default())
    }

    /// Connects without sending anything.
    pub fn connect(address: &str) -> io::Result<Exchange> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Exchange { stream, buffer: VecDeque::new(), status: 0, headers: Vec::new(), body: BodyFraming::Close })
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends one chunk of a chunked body.
    pub fn send_chunk(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.send(format!("{:x}\r\n", bytes.len()).as_bytes())?;
        self.send(bytes)?;
        self.send(b"\r\n")
    }

    /// Closes the sending side.
    pub fn shutdown(&mut self) -> io::Result<()> {
        self.stream.shutdown(Shutdown::Write)
    }

    /// The timeout of each read.
    pub fn set_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(timeout))
    }

    /// Reads the headers. Returns the status.
    pub fn head(&mut self) -> io::Result<u16> {
        let status = self.text_line()?;
        let status = status.split(' ').nth(1).and_then(|code| code.parse().ok());
        self.status = status.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no status line"))?;
        while let Some(header) = parse_header(&self.text_line()?) {
            self.headers.push(header);
        }
        let length = self.header("content-length").and_then(|length| length.parse().ok());
        self.body = match length {
            _ if self.header("transfer-encoding") == Some("chunked") => BodyFraming::Chunks(Some(0)),
            Some(length) => BodyFraming::Length(length),
            None if self.status == 204 => BodyFraming::Length(0),
            None => BodyFraming::Close,
        };
        Ok(self.status)
    }

    /// The value of a response header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let name = name.to_ascii_lowercase();
        self.headers.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    /// All response headers, with names in lower case.
    pub fn headers(&self) -> &[(String, String)] {
        &self.headers
    }

    /// The rest of the body.
    pub fn rest(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(byte) = self.byte()? {
            body.push(byte);
        }
        Ok(body)
    }

    /// The next line of the body. The last one may lack a line break. `None` at the end.
    pub fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        while let Some(byte) = self.byte()? {
            if byte == b'\n' {
                return Ok(Some(line));
            }
            line.push(byte);
        }
        Ok(Some(line).filter(|line| !line.is_empty()))
    }

    /// The next bytes without decoding.
    pub fn raw(&mut self, count: usize) -> io::Result<Vec<u8>> {
        while self.buffer.len() < count {
            self.more()?;
        }
        Ok(self.buffer.drain(..count).collect())
    }

    fn byte(&mut self) -> io::Result<Option<u8>> {
        match self.body {
            BodyFraming::Length(0) | BodyFraming::Chunks(None) => return Ok(None),
            BodyFraming::Length(left) => self.body = BodyFraming::Length(left - 1),
            BodyFraming::Chunks(Some(0)) => {
                let mut size = self.text_line()?;
                if size.is_empty() {
                    size = self.text_line()?;
                }
                let size = usize::from_str_radix(size.trim(), 16).map_err(io::Error::other)?;
                self.body = BodyFraming::Chunks(Some(size).filter(|size| *size > 0));
                return self.byte();
            }
            BodyFraming::Chunks(Some(left)) => self.body = BodyFraming::Chunks(Some(left - 1)),
            BodyFraming::Close => {
                if self.buffer.is_empty() && !self.fill()? {
                    return Ok(None);
                }
            }
        }
        Ok(Some(self.raw(1)?[0]))
    }

    fn text_line(&mut self) -> io::Result<String> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
            }
            self.more()?;
        }
    }

    fn more(&mut self) -> io::Result<()> {
        if self.fill()? { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Reads once. Returns false at the end.
    fn fill(&mut self) -> io::Result<bool> {
        let mut bytes = [0; 65536];
        let count = self.stream.read(&mut bytes)?;
        self.buffer.extend(&bytes[..count]);
        Ok(count > 0)
    }
}

/// Splits a header line into its name, in lower case, and its value.
pub(crate) fn parse_header(line: &str) -> Option<(String, String)> {
    line.split_once(':').map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
}
