//! Applies alarm requests.

use std::sync::Arc;

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{self as pb, AlarmType};

use crate::applied::{ApplyResponse, Effect};
use crate::apply::{ApplyContext, persist};
use crate::versions::Version;

impl ApplyContext<'_, '_> {
    /// etcd crashes on an unknown action; here it has no effect.
    pub(crate) fn alarm(&mut self, r: pb::AlarmRequest) -> ApplyResponse {
        let alarms = match AlarmAction::try_from(r.action) {
            Ok(AlarmAction::Get) => self.tables.alarms.of_type(r.alarm),
            Ok(AlarmAction::Activate) if r.alarm != AlarmType::None as i32 || self.is_below_3_5() => {
                self.raise_alarm(r)
            }
            Ok(AlarmAction::Deactivate) => self.clear_alarm(r),
            Ok(AlarmAction::Activate) | Err(_) => Vec::new(),
        };
        ApplyResponse::Alarm(pb::AlarmResponse { header: Some(self.header()), alarms })
    }

    /// Whether the cluster version is below 3.5. Such members also keep an alarm without a type, which restricts
    /// nothing.
    fn is_below_3_5(&self) -> bool {
        self.tables.versions.cluster.is_some_and(|version| version < Version::V3_5)
    }

    fn raise_alarm(&mut self, r: pb::AlarmRequest) -> Vec<pb::AlarmMember> {
        let alarm = pb::AlarmMember { member_id: r.member_id, alarm: r.alarm };
        if Arc::make_mut(&mut self.tables.alarms).raise(alarm) {
            persist::write_alarm(self.txn, alarm);
            self.effects.push(Effect::AlarmsChanged);
        }
        vec![alarm]
    }

    fn clear_alarm(&mut self, r: pb::AlarmRequest) -> Vec<pb::AlarmMember> {
        let alarm = pb::AlarmMember { member_id: r.member_id, alarm: r.alarm };
        if !Arc::make_mut(&mut self.tables.alarms).clear(alarm) {
            return Vec::new();
        }
        persist::erase_alarm(self.txn, alarm);
        self.effects.push(Effect::AlarmsChanged);
        vec![alarm]
    }
}
