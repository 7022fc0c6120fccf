use super::*;
use crate::instance::tests::instance;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use rand::{RngExt, SeedableRng};

const NEAR: Transport = Transport::Udp(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
const FAR: Transport = Transport::Udp(IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)));

fn zones_options() -> Options {
    Options {
        domain: parse_domain("Q").unwrap(),
        services: ServiceFilter::parse(&["web".into(), "db".into(), "big".into(), "to*".into()]).unwrap(),
        ttl_secs: 0,
        skydns_zones: vec![parse_domain("sky.").unwrap()],
        skydns_prefix: "/skydns/".into(),
        own_addresses: [[10, 9, 9, 9].into()].into(),
        udp_networks: Networks::parse(&["127.0.0.0/8"]).unwrap(),
    }
}

fn zones() -> Zones {
    let mut zones = Zones::new(zones_options());
    let listed = [
        ("web/a", r#"{"address":"10.0.0.1","port":80,"tags":["V2","eu.west"],"weight":3}"#),
        ("web/b", r#"{"address":"10.0.0.2","port":81}"#),
        ("web/c", r#"{"address":"10.0.0.3","port":80,"maintenance":""}"#),
        ("web/d", r#"{"address":"10.0.0.4","port":80,"check":{"target":"tcp"}}"#),
        ("db/a", r#"{"address":"db.example","port":5432}"#),
        ("to-web/a", r#"{"address":"web.service.q","port":1}"#),
        ("to-sky/a", r#"{"address":"nice.sky","port":1}"#),
        ("to-self/a", r#"{"address":"to-self.service.q","port":1}"#),
        ("to-secret/a", r#"{"address":"secret.service.q","port":1}"#),
        ("secret/a", r#"{"address":"10.0.0.9","port":80}"#),
    ];
    let big = (0..5000)
        .map(|n| instance(&format!("big/{n}"), &format!(r#"{{"address":"10.1.{}.{}","port":1}}"#, n / 256, n % 256)));
    for instance in listed.into_iter().map(|(path, json)| instance(path, json)).chain(big).map(Arc::new) {
        zones.set_instance(&instance.id, Some(&instance));
    }
    for (path, json) in [
        ("web/x", r#"{"Host":"10.2.0.1","port":80,"ttl":60,"owner":"other"}"#),
        ("web/bad", "{"),
        ("alias", r#"{"host":"web.sky"}"#),
        ("nice", r#"{"host":"v2.web.service.q","port":80}"#),
        ("mail/1", r#"{"host":"mx.example","mail":true}"#),
        ("mail/2", r#"{"text":"spf"}"#),
        ("shop/1", r#"{"text":"proof"}"#),
        ("shop/www/1", r#"{"host":"shop.example"}"#),
        ("_tcp/_http", r#"{"host":"web.sky"}"#),
        ("ingress/1", r#"{"host":"web.sky","text":"heritage=external-dns","targetstrip":1}"#),
        ("loop", r#"{"host":"loop.sky"}"#),
        ("out", r#"{"host":"example.org","text":null}"#),
    ] {
        let outcome = zones.set_skydns(format!("/skydns/sky/{path}").as_bytes(), Some(json.as_bytes()), None);
        assert_eq!(outcome.is_err(), path == "web/bad");
    }
    zones
}

fn request(name: &str, kind: RecordType, payload: Option<u16>) -> Message {
    let mut request = Message::new(7, MessageType::Query, OpCode::Query);
    request.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    request.edns = payload.map(|bytes| Edns::new().set_max_payload(bytes).clone());
    request
}

fn ask(zones: &Zones, request: &Message, transport: Transport, seed: u64) -> (Message, usize) {
    let bytes = zones.respond(&request.to_vec().unwrap(), transport, &mut SmallRng::seed_from_u64(seed)).unwrap();
    (Message::from_vec(&bytes).unwrap(), bytes.len())
}

/// An expectation has the response code, the sorted answers, the types of the authority records and, after `+`, the additional
/// records.
#[test]
fn names_have_their_answers() {
    use RecordType::*;
    let zones = zones();
    let first = "1 3 80 0a000001.addr.q.";
    for (name, kind, wanted) in [
        ("WEB.service.q.", A, "NoError 10.0.0.1, 10.0.0.2"),
        ("web.service.q.", AAAA, "NoError SOA"),
        ("v2.web.service.q.", A, "NoError 10.0.0.1"),
        ("eu.west.web.service.q.", A, "NoError 10.0.0.1"),
        ("west.web.service.q.", A, "NoError SOA"),
        ("v3.web.service.q.", A, "NXDomain SOA"),
        ("_web._tcp.service.q.", SRV, &format!("NoError 1 1 81 0a000002.addr.q., {first} + 10.0.0.1, 10.0.0.2")),
        ("_web._v2.q.", SRV, &format!("NoError {first} + 10.0.0.1")),
        ("_web._eu.west.service.q.", SRV, &format!("NoError {first} + 10.0.0.1")),
        ("_web._eu.west.q.", A, "NoError 10.0.0.1"),
        ("q.", NS, "NoError ns.dns.q. + 10.9.9.9"),
        ("sky.", NS, "NoError ns.dns.sky. + 10.9.9.9"),
        ("ns.dns.sky.", A, "NoError 10.9.9.9"),
        ("ns.dns.q.", AAAA, "NoError SOA"),
        ("dns.q.", A, "NoError SOA"),
        ("x.dns.q.", A, "NXDomain SOA"),
        ("to-web.service.q.", SRV, "NoError 1 1 1 web.service.q. + 10.0.0.1, 10.0.0.2"),
        ("to-sky.service.q.", SRV, "NoError 1 1 1 nice.sky. + 10.0.0.1, v2.web.service.q."),
        ("to-secret.service.q.", SRV, "NoError 1 1 1 secret.service.q."),
        ("nice.sky.", SRV, "NoError 10 100 80 v2.web.service.q. + 10.0.0.1"),
        ("_tcp.service.q.", A, "NoError SOA"),
        ("service.q.", A, "NoError SOA"),
        ("0a000001.addr.q.", A, "NoError 10.0.0.1"),
        ("0a00001.addr.q.", A, "NXDomain SOA"),
        ("db.service.q.", A, "NoError db.example."),
        ("db.service.q.", SRV, "NoError 1 1 5432 db.example."),
        ("secret.service.q.", A, "NXDomain SOA"),
        ("example.org.", A, "Refused"),
        ("q.", AXFR, "Refused"),
        ("web.sky.", A, "NoError 10.2.0.1"),
        ("x.*.sky.", SRV, "NoError 10 100 80 x.web.sky. + 10.2.0.1"),
        ("web.sky.", CNAME, "NoError SOA"),
        ("bad.web.sky.", A, "NXDomain SOA"),
        ("alias.sky.", A, "NoError 10.2.0.1, web.sky."),
        ("to-web.service.q.", A, "NoError 10.0.0.1, 10.0.0.2, web.service.q."),
        ("to-web.service.q.", CNAME, "NoError web.service.q."),
        ("to-sky.service.q.", A, "NoError 10.0.0.1, nice.sky., v2.web.service.q."),
        ("to-self.service.q.", A, "NoError to-self.service.q."),
        ("to-secret.service.q.", A, "NXDomain secret.service.q. SOA"),
        ("to-web.service.q.", AAAA, "NoError web.service.q. SOA"),
        ("_db._tcp.service.q.", A, "NoError SOA"),
        ("_eu.west.service.q.", A, "NoError SOA"),
        ("west.q.", A, "NoError SOA"),
        ("q.", ANY, "NoError ns.dns.q. hostmaster.q. 0 7200 1800 86400 0"),
        ("ingress.sky.", A, "NoError 10.2.0.1, web.sky."),
        ("ingress.sky.", CNAME, "NoError web.sky."),
        ("ingress.sky.", TXT, "NoError web.sky. SOA"),
        ("alias.sky.", AAAA, "NoError web.sky. SOA"),
        ("alias.sky.", SRV, "NoError 10 100 80 x.web.sky., web.sky. + 10.2.0.1"),
        ("mail.sky.", TXT, "NoError spf"),
        ("shop.sky.", TXT, "NoError proof"),
        ("mail.sky.", MX, "NoError 10 mx.example."),
        ("_http._tcp.sky.", PTR, "NoError web.sky."),
        ("loop.sky.", A, "NoError loop.sky."),
        ("out.sky.", HTTPS, "NoError example.org."),
        ("out.sky.", A, "NoError example.org."),
    ] {
        let (response, _) = ask(&zones, &request(name, kind, None), NEAR, 1);
        let section = |mark: &str, records: &[Record]| {
            let texts: std::collections::BTreeSet<_> = records.iter().map(|record| record.data.to_string()).collect();
            if texts.is_empty() { String::new() } else { format!("{mark}{}", Vec::from_iter(texts).join(", ")) }
        };
        let soa: String = response.authorities.iter().map(|record| format!(" {}", record.record_type())).collect();
        let (answers, additionals) = (section(" ", &response.answers), section(" + ", &response.additionals));
        assert_eq!(
            format!("{:?}{answers}{soa}{additionals}", response.metadata.response_code),
            wanted,
            "{name} {kind}"
        );
        assert_eq!(response.metadata.authoritative, wanted != "Refused");
        assert!(response.queries[0].name.eq_case(&Name::from_ascii(name).unwrap()));
    }
}

#[test]
fn options_of_edns_are_ignored() {
    let (zones, plain) = (zones(), request("v2.web.service.q.", RecordType::A, Some(512)).to_vec().unwrap());
    let respond = |bytes: &[u8]| zones.respond(bytes, NEAR, &mut SmallRng::seed_from_u64(1));
    // Appends the option Client Subnet with the address family 0. It has 8 bytes, so any other `length` is malformed.
    let with = |length: u8| [&plain[..plain.len() - 1], &[length, 0, 8, 0, 4, 0, 0, 0, 0]].concat();
    assert_eq!(respond(&with(8)), respond(&plain));
    assert_eq!(
        [8, 9].map(|length| ResponseKind::of(respond(&with(length)).as_deref())),
        [ResponseKind::Answered, ResponseKind::Refused]
    );
}

#[test]
fn the_first_place_goes_by_weight() {
    let (zones, request) = (zones(), request("web.service.q.", RecordType::A, None));
    let is_heavy = |seed: &u64| ask(&zones, &request, NEAR, *seed).0.answers[0].data.to_string() == "10.0.0.1";
    let heavy = (0..1000).filter(is_heavy).count();
    assert!((700..800).contains(&heavy), "{heavy}");
}

#[test]
fn responses_fit_their_transport() {
    let zones = zones();
    for kind in [RecordType::A, RecordType::SRV] {
        for (transport, payload, bytes_max) in
            [(NEAR, None, 512), (NEAR, Some(4096), 1232), (Transport::Tcp, Some(512), 65535)]
        {
            let (response, bytes) = ask(&zones, &request("big.service.q.", kind, payload), transport, 1);
            assert!((bytes_max * 3 / 4..=bytes_max).contains(&bytes), "{kind} {transport:?}: {bytes}");
            assert_eq!((response.metadata.truncation, response.edns.is_some()), (transport == NEAR, payload.is_some()));
        }
    }
    let mut future = request("web.service.q.", RecordType::A, Some(512));
    future.edns.as_mut().unwrap().set_version(1);
    assert_eq!(u16::from(ask(&zones, &future, NEAR, 1).0.metadata.response_code), 16);
}

#[test]
fn other_networks_get_no_more_than_they_send_whatever_it_is() {
    let (zones, mut random) = (zones(), SmallRng::seed_from_u64(1));
    let names = ["web.service.q.", "none.service.q.", "q.", "sky.", "alias.sky."];
    assert!(names.iter().all(|name| ask(&zones, &request(name, RecordType::SRV, None), FAR, 1).0.metadata.truncation));
    let mut format_errors = 0;
    for round in 0..5000 {
        let mut bytes = request(names[round % 5], RecordType::ANY, (round % 2 == 0).then_some(4096)).to_vec().unwrap();
        for _ in 0..random.random_range(0..4) {
            let at = random.random_range(0..bytes.len());
            bytes[at] = random.random();
        }
        bytes.truncate(random.random_range(0..4 * bytes.len()));
        let Some(response) = zones.respond(&bytes, FAR, &mut random) else { continue };
        assert!(response.len() <= bytes.len() && response[..2] == bytes[..2], "{bytes:?}");
        assert_eq!(zones.respond(&response, NEAR, &mut random), None);
        format_errors += usize::from(response[3] & 0xf == 1);
    }
    assert!(format_errors > 500, "{format_errors}");
}

#[test]
fn records_of_skydns_have_a_limit_for_their_text() {
    let mut zones = zones();
    for (bytes, is_valid) in [(32 << 10, true), ((32 << 10) + 1, false)] {
        let json = format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes));
        assert_eq!(zones.set_skydns(b"/skydns/sky/text", Some(json.as_bytes()), None).is_ok(), is_valid, "{bytes}");
    }
}

#[test]
fn the_group_of_the_shortest_names_selects_the_others() {
    let mut zones = zones();
    let records = [("a", "one"), ("b/x", "one"), ("b/y", "two"), ("b/z", "")];
    for (number, (path, group)) in records.into_iter().enumerate() {
        let json = format!(r#"{{"host":"10.3.0.{number}","group":"{group}"}}"#);
        zones.set_skydns(format!("/skydns/sky/grouped/{path}").as_bytes(), Some(json.as_bytes()), None).unwrap();
    }
    let (response, _) = ask(&zones, &request("grouped.sky.", RecordType::A, None), NEAR, 1);
    let mut addresses = Vec::from_iter(response.answers.iter().map(|record| record.data.to_string()));
    addresses.sort();
    assert_eq!(addresses, ["10.3.0.0", "10.3.0.1", "10.3.0.3"]);
}

#[test]
fn a_record_of_skydns_sets_its_ttl() {
    let (response, _) = ask(&zones(), &request("x.web.sky.", RecordType::A, None), NEAR, 1);
    assert_eq!(response.answers[0].ttl, 60);
}

#[test]
fn a_thousand_locations_fit_into_one_response() {
    let mut zones = zones();
    for number in 1000..5000 {
        zones.set_instance(&InstanceId::new("big", &number.to_string()).unwrap(), None);
    }
    let (response, _) = ask(&zones, &request("_big._tcp.service.q.", RecordType::SRV, Some(512)), Transport::Tcp, 1);
    assert_eq!((response.answers.len(), response.edns.is_some()), (1000, true));
}

#[test]
fn a_request_without_a_question_gets_its_error_and_its_options() {
    for (operation, wanted) in [(OpCode::Query, ResponseCode::FormErr), (OpCode::Unknown(15), ResponseCode::NotImp)] {
        let mut request = Message::new(7, MessageType::Query, operation);
        request.edns = Some(Edns::new());
        let (response, _) = ask(&zones(), &request, NEAR, 1);
        assert_eq!((response.metadata.response_code, response.edns.is_some()), (wanted, true));
    }
}

#[test]
fn random_keys_of_skydns_give_valid_sets_of_records() {
    use RecordType::*;
    let mut random = SmallRng::seed_from_u64(1);
    let mut aliases = 0;
    for _ in 0..300 {
        let mut zones = Zones::new(zones_options());
        let mut pick = |words: &[&'static str]| words[random.random_range(0..words.len())];
        for _ in 0..7 {
            let path = format!("/skydns/sky/{}{}", pick(&["a", "b", "c", "apex"]), pick(&["", "/1", "/2"]));
            let host =
                pick(&["10.0.0.1", "10.0.0.2", "fd00::1", "a.sky", "b.sky", "sky", "one.example", "two.example"]);
            let json =
                format!(r#"{{"host":"{host}","ttl":{},"text":"{}"}}"#, pick(&["10", "20"]), pick(&["", "", "", "t"]));
            zones.set_skydns(path.as_bytes(), Some(json.as_bytes()), None).unwrap();
        }
        for (name, kind) in ["sky.", "a.sky.", "b.sky."]
            .into_iter()
            .flat_map(|name| [A, AAAA, TXT, CNAME, SRV, MX, PTR].map(|kind| (name, kind)))
        {
            let (response, _) = ask(&zones, &request(name, kind, None), Transport::Tcp, 1);
            let alias = |response: &Message| response.answers.first().filter(|it| it.record_type() == CNAME).cloned();
            let (of_alias, _) = ask(&zones, &request(name, CNAME, None), Transport::Tcp, 1);
            assert_eq!(alias(&response), alias(&of_alias), "{name} {kind}");
            for records in [&response.answers, &response.additionals] {
                for (at, record) in records.iter().enumerate() {
                    let is_alias = record.record_type() == CNAME;
                    aliases += usize::from(is_alias);
                    assert!(!is_alias || record.name.iter().len() > 1, "an alias at the top: {response}");
                    for other in records[..at].iter().filter(|other| other.name == record.name) {
                        assert!(!is_alias && other.record_type() != CNAME && other.data != record.data, "{response}");
                        assert!(other.record_type() != record.record_type() || other.ttl == record.ttl, "{response}");
                    }
                }
            }
        }
    }
    assert!(aliases > 100, "{aliases}");
}
