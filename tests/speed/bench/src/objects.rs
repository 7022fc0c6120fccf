//! Values that compress about as well as the objects of Kubernetes: known field names between random digits.

use bytes::Bytes;

const FIELDS: [&str; 8] = [
    r#""f:metadata":{"f:annotations":{".":{},"f:deployment.kubernetes.io/revision":{}},"uid":""#,
    r#""},"containerID":"containerd://"#,
    r#"","volumeMounts":[{"mountPath":"/var/run/secrets/kubernetes.io/serviceaccount","name":"kube-api-access-"#,
    r#""}],"imageID":"registry.example/shop/web@sha256:"#,
    r#"","conditions":[{"status":"True","type":"ContainersReady","lastTransitionTime":""#,
    r#""}],"labels":{"app.kubernetes.io/name":"web","pod-template-hash":""#,
    r#""},"tolerations":[{"effect":"NoExecute","key":"node.kubernetes.io/not-ready"}],"nodeName":"node-"#,
    r#"","terminationMessagePath":"/dev/termination-log","resourceVersion":""#,
];

/// The same for the same number.
pub fn value(number: u64, len: usize) -> Bytes {
    let (mut random, mut value) = (testkit::Rng(number), Vec::with_capacity(len + 200));
    while value.len() < len {
        let bits = random.next_u64();
        value.extend_from_slice(FIELDS[bits as usize % FIELDS.len()].as_bytes());
        value.extend((1..16).map(|digit| b"0123456789abcdef"[(bits >> (4 * digit)) as usize % 16]));
    }
    value.truncate(len);
    value.into()
}
