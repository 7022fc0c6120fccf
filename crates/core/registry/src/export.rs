//! Copies of healthy instances in the layouts of other programs, at `PREFIX/SERVICE/ID`.
//!
//! A copy has no lease, because a client that renews a lease needs the permission for all its keys. Instead, each copy
//! carries a mark, and keys without the mark are never changed.

use crate::{Instance, InstanceId, ServiceFilter, Write};
use proto::mvccpb::KeyValue;

/// The end of each value. The readers of both layouts ignore fields that they don't know.
const MARK: &str = r#""owner":"quorate"}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The resolver in etcd's client library for Go.
    Grpc,
    SkyDns {
        ttl_secs: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    pub layout: Layout,
    /// Ends with `/`.
    pub prefix: String,
    pub services: ServiceFilter,
}

impl Export {
    /// The instance whose copy would have this key.
    pub fn instance_of(&self, key: &[u8]) -> Option<InstanceId> {
        InstanceId::parse(str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?).ok()
    }

    pub fn key(&self, id: &InstanceId) -> String {
        format!("{}{id}", self.prefix)
    }

    /// Whether somebody else has written the key of a copy, which is then left as it is.
    pub fn is_foreign(&self, id: &InstanceId, copy: &KeyValue) -> bool {
        self.services.contains(id.service()) && !copy.value.ends_with(MARK.as_bytes())
    }

    /// The write that makes the copy match the instance. `revision` is the `mod_revision` of the instance's key, even
    /// if its value is invalid. Other services are left alone, so that members with different lists don't undo each
    /// other's writes.
    pub fn write(
        &self,
        id: &InstanceId,
        revision: i64,
        instance: Option<&Instance>,
        copy: Option<&KeyValue>,
    ) -> Option<Write> {
        if !self.services.contains(id.service()) || copy.is_some_and(|copy| self.is_foreign(id, copy)) {
            return None;
        }
        let value = instance.filter(|instance| instance.is_healthy()).map(|instance| self.value(instance));
        let is_current = match (&value, copy) {
            (Some(value), Some(copy)) => self.agrees(value, &copy.value),
            (value, copy) => value.is_none() && copy.is_none(),
        };
        let unchanged = vec![(id.key(), revision), (self.key(id), copy.map_or(0, |copy| copy.mod_revision))];
        (!is_current).then(|| Write { unchanged, key: self.key(id), value: value.map(String::into_bytes), lease: 0 })
    }

    /// The TTL is not compared, since it comes from a flag in which members may differ.
    fn agrees(&self, value: &str, copy: &[u8]) -> bool {
        copy.starts_with(value.split_inclusive(r#""ttl":"#).next().unwrap_or(value).as_bytes())
    }

    /// A host has no character that JSON escapes.
    fn value(&self, instance: &Instance) -> String {
        let Instance { host, port, weight, .. } = instance;
        match self.layout {
            Layout::Grpc => format!(r#"{{"Op":0,"Addr":"{}",{MARK}"#, host.with_port(*port)),
            Layout::SkyDns { ttl_secs } => {
                // 0 would mean five minutes there.
                format!(r#"{{"host":"{host}","port":{port},"weight":{weight},"ttl":{},{MARK}"#, ttl_secs.max(1))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instance::tests::instance;

    #[test]
    fn only_own_copies_of_listed_services_are_changed() {
        let services = ServiceFilter::parse(&["web".into()]).unwrap();
        let export = Export { layout: Layout::Grpc, prefix: "/grpc/".into(), services };
        let web = instance("web/a", r#"{"address":"::1","port":80}"#);
        let write = export.write(&web.id, 7, Some(&web), None).unwrap();
        assert_eq!(write.unchanged, [("/quorate/services/web/a".to_owned(), 7), ("/grpc/web/a".to_owned(), 0)]);
        let copy = KeyValue { value: write.value.unwrap().into(), mod_revision: 8, ..KeyValue::default() };
        assert_eq!(copy.value, r#"{"Op":0,"Addr":"[::1]:80","owner":"quorate"}"#);
        assert_eq!(export.write(&web.id, 7, Some(&web), Some(&copy)), None);
        let paused = web.with_maintenance(Some(String::new())).unwrap();
        assert_eq!(export.write(&web.id, 9, Some(&paused), Some(&copy)).unwrap().value, None);
        let foreign = KeyValue { value: r#"{"Addr":"b:1"}"#.into(), ..KeyValue::default() };
        assert_eq!(export.write(&web.id, 0, None, Some(&foreign)), None);
        assert_eq!(export.write(&InstanceId::parse("db/a").unwrap(), 0, None, Some(&copy)), None);
    }

    #[test]
    fn members_with_different_ttls_agree() {
        let services = ServiceFilter::parse(&["*".into()]).unwrap();
        let export =
            |ttl_secs| Export { layout: Layout::SkyDns { ttl_secs }, prefix: "/s/".into(), services: services.clone() };
        let web = instance("web/a", r#"{"address":"b","port":80}"#);
        let copy = KeyValue { value: export(0).value(&web).into(), ..KeyValue::default() };
        assert_eq!(copy.value, r#"{"host":"b","port":80,"weight":1,"ttl":1,"owner":"quorate"}"#);
        assert_eq!(export(5).write(&web.id, 7, Some(&web), Some(&copy)), None);
        let moved = instance("web/a", r#"{"address":"b","port":81}"#);
        assert!(export(5).write(&web.id, 7, Some(&moved), Some(&copy)).is_some());
    }
}
