//! The views that threads take of the published state.

use crate::common::Machine;
use proto::etcdserverpb as pb;
use state::{ResponseMode, Version};

#[test]
fn local_readers_see_each_state_and_an_idle_one_pins_no_commit() {
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Full);
    let reader = machine.state.reader();
    let (busy, idle) = (reader.local(), reader.local());
    assert_eq!(idle.view().revision(), 1);
    for revision in 2..5 {
        let put = pb::PutRequest { key: "a".into(), ..Default::default() };
        machine.request(pb::InternalRaftRequest { put: Some(put), ..Default::default() });
        assert_eq!(busy.view().revision(), revision);
        machine.commit();
    }
    assert_eq!(reader.view().open_readers(), 1);
    assert_eq!(idle.view().revision(), 4);
}
