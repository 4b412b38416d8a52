//! An upstream that echoes the head of each request, and falls silent in streams and WebSockets.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    thread,
};

/// Returns its address. It runs until the tests end.
pub(super) fn start() -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(|| respond(stream));
        }
    });
    Ok(address)
}

/// Reads the head of a request or a response.
pub(super) fn read_head(reader: &mut impl BufRead) -> io::Result<String> {
    let mut head = String::new();
    while reader.read_line(&mut head)? > 2 {}
    Ok(head)
}

fn respond(mut stream: TcpStream) -> io::Result<u64> {
    let head = read_head(&mut BufReader::new(&stream))?;
    let response = match head.split(' ').nth(1) {
        Some("/socket") => "101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n".to_owned(),
        Some("/broken") => "500 Error\r\nconnection: close\r\ncontent-length: 0\r\n\r\n".to_owned(),
        Some("/events") => "200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhi\r\n".to_owned(),
        _ => format!(
            "200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{head}",
            head.len()
        ),
    };
    write!(stream, "HTTP/1.1 {response}")?;
    io::copy(&mut stream, &mut io::sink())
}
