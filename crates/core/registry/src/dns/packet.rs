//! From the bytes of a request to those of its response: errors, EDNS, and sizes.

use super::{Question, Resolution, Zones};
use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Header, HeaderCounts, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};
use rand::rngs::SmallRng;
use std::net::IpAddr;

const HEADER_BYTES: usize = 12;
/// A compressed name that refers to the name of the question.
const QUESTION_POINTER: u16 = 0xc000 | HEADER_BYTES as u16;
/// The largest UDP payload that passes nearly every network without fragmentation.
const UDP_BYTES_MAX: u16 = 1232;
/// Below the size at which the encoder would leave out records by itself.
const TCP_BYTES_MAX: usize = 60_000;
/// The size of an address record with a compressed name.
const RECORD_BYTES_MIN: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// With the source, which may be forged.
    Udp(IpAddr),
    Tcp,
}

/// What became of a request, for the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseKind {
    /// Also if the name does not exist.
    Answered,
    Truncated,
    /// It was malformed, or asked for another zone or operation.
    Refused,
}

impl ResponseKind {
    /// Takes the result of [`Zones::respond`].
    pub fn of(response: Option<&[u8]>) -> ResponseKind {
        // The flag AA is set if and only if the response comes from our zones.
        match response.map(|bytes| (bytes[2] & 0x04 != 0, bytes[2] & 0x02 != 0)) {
            Some((true, false)) => ResponseKind::Answered,
            Some((true, true)) => ResponseKind::Truncated,
            Some((false, _)) | None => ResponseKind::Refused,
        }
    }
}

impl Zones {
    /// `None` if the request gets no response.
    pub fn respond(&self, bytes: &[u8], transport: Transport, random: &mut SmallRng) -> Option<Vec<u8>> {
        // Responding to a response could start a loop between two servers.
        let header = bytes.get(..HEADER_BYTES).filter(|header| header[2] & 0x80 == 0)?;
        // A request with more records than a question, OPT and a signature is not parsed at all.
        let records: u32 = header[4..].chunks(2).map(|count| u32::from(count[0]) << 8 | u32::from(count[1])).sum();
        let request =
            (records <= 4).then(|| Message::from_vec(bytes).ok().or_else(|| without_options(bytes))).flatten();
        let Some(request) = request else { return Some(unreadable(header)) };
        let bytes_max = match transport {
            Transport::Tcp => TCP_BYTES_MAX,
            Transport::Udp(source) => {
                let accepted = usize::from(request.max_payload().min(UDP_BYTES_MAX));
                if self.options.udp_networks.contains(source) { accepted } else { accepted.min(bytes.len()) }
            }
        };
        encode(self.response(&request, bytes_max, random), bytes_max, transport)
    }

    fn response(&self, request: &Message, bytes_max: usize, random: &mut SmallRng) -> Message {
        let mut response = Message::new(request.metadata.id, MessageType::Response, request.metadata.op_code);
        response.metadata = Metadata::response_from_request(&request.metadata);
        response.queries.extend(request.queries.first().filter(|_| request.queries.len() == 1).cloned());
        if let Some(asked) = &request.edns {
            let mut edns = Edns::new();
            edns.set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(asked.flags().dnssec_ok);
            response.set_edns(edns);
        }
        response.metadata.response_code = match &request.queries[..] {
            _ if request.version() > 0 => ResponseCode::BADVERS,
            _ if request.metadata.op_code != OpCode::Query => ResponseCode::NotImp,
            [] | [_, _, ..] => ResponseCode::FormErr,
            [query] if query.query_class != DNSClass::IN => ResponseCode::Refused,
            [query] if matches!(query.query_type, RecordType::AXFR | RecordType::IXFR) => ResponseCode::Refused,
            [query] => {
                let records_max = bytes_max / RECORD_BYTES_MIN + 1;
                let question = Question { name: &query.name, kind: query.query_type, records_max };
                let Resolution { code, found, authority } = self.resolve(&question, random);
                response.metadata.authoritative = code != ResponseCode::Refused;
                (response.answers, response.additionals) = (found.answers, found.additionals);
                response.authorities.extend(authority);
                code
            }
        };
        response
    }
}

/// Reads a question and its OPT record, but not the options in that record. We implement none, so they must be ignored
/// (RFC 6891, 6.1.2), including those that the library can't parse.
fn without_options(bytes: &[u8]) -> Option<Message> {
    let mut decoder = BinDecoder::new(bytes);
    decoder.read_slice(HEADER_BYTES).ok()?;
    Query::read(&mut decoder).ok()?;
    // The root as its name, the type, the size of datagrams, the flags, and the length of the options.
    let (head @ [0, 0, 41, ..], rest) = bytes[decoder.index()..].split_first_chunk::<9>()? else { return None };
    let (length, options) = rest.split_first_chunk()?;
    let plain = [&bytes[..decoder.index()], head, &[0, 0]].concat();
    Message::from_vec(&plain).ok().filter(|_| usize::from(u16::from_be_bytes(*length)) == options.len())
}

/// The header alone, with the ID, the operation and the flag RD of the request.
fn unreadable(header: &[u8]) -> Vec<u8> {
    let code = if header[2] & 0x78 == 0 { ResponseCode::FormErr } else { ResponseCode::NotImp };
    let mut response = vec![0; HEADER_BYTES];
    response[..4].copy_from_slice(&[header[0], header[1], 0x80 | header[2] & 0x79, code.low()]);
    response
}

/// The library compresses only its first names, which would double the size of a long answer.
fn to_bytes(response: &Message) -> Result<Vec<u8>, ProtoError> {
    let ([query], [_, _, ..]) = (&response.queries[..], &response.answers[..]) else { return response.to_vec() };
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    let counts = HeaderCounts {
        queries: 1,
        answers: response.answers.len() as u16,
        authorities: response.authorities.len() as u16,
        additionals: response.additionals.len() as u16 + u16::from(response.edns.is_some()),
    };
    Header { metadata: response.metadata, counts }.emit(&mut encoder)?;
    query.emit(&mut encoder)?;
    let options = response.edns.as_ref().map(Record::from);
    for record in response.answers.iter().chain(&response.authorities).chain(&response.additionals).chain(&options) {
        if !record.name.eq_case(&query.name) || query.name.is_root() {
            record.emit(&mut encoder)?;
            continue;
        }
        encoder.emit_u16(QUESTION_POINTER)?;
        record.record_type().emit(&mut encoder)?;
        record.dns_class.emit(&mut encoder)?;
        encoder.emit_u32(record.ttl)?;
        let length = encoder.place::<u16>()?;
        record.data.emit(&mut encoder)?;
        let data_bytes = encoder.len_since_place(&length) as u16;
        length.replace(&mut encoder, data_bytes)?;
    }
    Ok(bytes)
}

/// Drops records until the response fits. The truncation flag is set unless only additional records were dropped (RFC
/// 2181, 9). Over TCP the flag would be useless, so the client just gets a part of the answers.
fn encode(mut response: Message, bytes_max: usize, transport: Transport) -> Option<Vec<u8>> {
    loop {
        let length = match to_bytes(&response) {
            Ok(bytes) if bytes.len() <= bytes_max => return Some(bytes),
            Ok(bytes) => bytes.len(),
            // It exceeds the largest message, by an unknown amount.
            Err(_) => bytes_max + bytes_max / 8,
        };
        let fitting = |count: usize| (count * bytes_max / length).min(count - 1);
        if !response.additionals.is_empty() {
            response.additionals.clear();
            continue;
        }
        response.metadata.truncation = transport != Transport::Tcp;
        match response.answers.len() {
            0 => drop(response.authorities.pop()?),
            count => response.answers.truncate(fitting(count)),
        }
    }
}
