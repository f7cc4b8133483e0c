//! Conversion of attributes, health and components of all kinds and depths.
//!
//! Numbers such as C-107 refer to the checklist in `docs/internals/conformance.md`.

use bytes::Bytes;
use prost::Message;

use super::*;

fn wrap(value: any_value::Value) -> wire::AnyValue {
    wire::AnyValue { value: Some(value) }
}

fn text_value(text: &str) -> wire::AnyValue {
    wrap(any_value::Value::StringValue(text.to_owned()))
}

fn pair(key: &str, value: wire::AnyValue) -> wire::KeyValue {
    wire::KeyValue { key: key.to_owned(), value: Some(value) }
}

fn list(values: Vec<wire::AnyValue>) -> wire::AnyValue {
    wrap(any_value::Value::ArrayValue(wire::ArrayValue { values }))
}

fn map(values: Vec<wire::KeyValue>) -> wire::AnyValue {
    wrap(any_value::Value::KvlistValue(wire::KeyValueList { values }))
}

/// C-107.
#[test]
fn identifying_attributes_take_precedence_then_the_last_value() {
    let description = wire::AgentDescription {
        identifying_attributes: vec![pair("b", text_value("1")), pair("b", text_value("2"))],
        non_identifying_attributes: vec![
            pair("b", text_value("9")),
            pair("a", text_value("3")),
            pair("a", text_value("4")),
        ],
    };
    let pairs: Vec<_> = merged(&description).into_iter().map(|a| (a.key.to_owned(), a.text.into_owned())).collect();
    assert_eq!(pairs, [("a".to_owned(), "4".to_owned()), ("b".to_owned(), "2".to_owned())]);
}

/// C-106.
#[test]
fn every_kind_of_value_is_converted_to_text() {
    use any_value::Value as Any;
    let check = |value: Option<wire::AnyValue>, (text, is_scalar): (&str, bool)| {
        let attribute = to_attribute("key", value.as_ref());
        assert_eq!((&*attribute.text, attribute.scalar), (text, is_scalar));
    };
    check(Some(text_value("x \"y\"")), ("x \"y\"", true));
    check(Some(wrap(Any::BoolValue(true))), ("true", true));
    check(Some(wrap(Any::IntValue(i64::MIN))), ("-9223372036854775808", true));
    check(Some(wrap(Any::DoubleValue(1.5))), ("1.5", true));
    check(Some(wrap(Any::DoubleValue(f64::NAN))), ("NaN", true));
    check(Some(wrap(Any::BytesValue(Bytes::from_static(&[0, 255])))), ("\"AP8=\"", false));
    check(None, ("null", false));
    check(Some(wire::AnyValue { value: None }), ("null", false));
    let nested = list(vec![
        wrap(Any::DoubleValue(f64::INFINITY)),
        map(vec![pair("k", list(vec![wrap(Any::IntValue(1)), wire::AnyValue { value: None }]))]),
    ]);
    check(Some(nested), (r#"["inf",{"k":[1,null]}]"#, false));
}

#[test]
fn name_type_and_version_are_derived_from_attributes() {
    let uid = InstanceUid::from_u128(7);
    let identity_of = |pairs: &[(&str, &str)]| {
        let identifying_attributes = pairs.iter().map(|(k, v)| pair(k, text_value(v))).collect();
        let description = wire::AgentDescription { identifying_attributes, ..Default::default() };
        identity(&merged(&description), uid)
    };
    assert_eq!(identity_of(&[]).name, uid.to_string());
    assert_eq!(identity_of(&[("service.instance.id", "i")]).name, "i");
    let complete = identity_of(&[
        ("service.instance.id", "i"),
        ("host.name", "h"),
        ("service.name", "t"),
        ("service.version", "v"),
    ]);
    assert_eq!(
        (complete.name.as_str(), complete.agent_type.as_str(), complete.agent_version.as_str()),
        ("h", "t", "v")
    );
    assert_eq!(identity_of(&[("host.name", ""), ("service.instance.id", "i")]).name, "i");
}

#[test]
fn the_fingerprint_distinguishes_keys_from_values() {
    let fingerprint_of = |key: &str, text: &str| fingerprint(&[Attribute { key, text: text.into(), scalar: true }]);
    assert_eq!(fingerprint_of("ab", "c"), fingerprint_of("ab", "c"));
    assert_ne!(fingerprint_of("ab", "c"), fingerprint_of("a", "bc"));
}

/// C-108, C-109, C-110.
#[test]
fn health_omits_times_that_the_agent_did_not_report() {
    let child = wire::ComponentHealth {
        start_time_unix_nano: u64::MAX,
        status_time_unix_nano: 1_700_000_000_123_456_789,
        last_error: "late".to_owned(),
        ..Default::default()
    };
    let health = wire::ComponentHealth {
        healthy: true,
        status: "fine".to_owned(),
        component_health_map: [("pipeline".to_owned(), child)].into(),
        attributes: vec![pair("k", text_value("v"))],
        ..Default::default()
    };
    let expected = json!({
        "healthy": true, "status": "fine", "last_error": "", "start_time": null, "status_time": null,
        "attributes": {"k": "v"},
        "components": {"pipeline": {
            "healthy": false, "status": "", "last_error": "late",
            "start_time": "2554-07-21T23:34:33.709Z", "status_time": "2023-11-14T22:13:20.123Z",
            "components": {},
        }},
    });
    assert_eq!(health_json(&health), expected);
}

#[test]
fn components_keep_their_tree() {
    let leaf = wire::ComponentDetails { metadata: vec![pair("v", text_value("1"))], ..Default::default() };
    let root = wire::ComponentDetails { sub_component_map: [("otlp".to_owned(), leaf)].into(), ..Default::default() };
    let list = wire::AvailableComponents {
        components: [("receivers".to_owned(), root)].into(),
        hash: Bytes::from_static(&[0x0A, 0xFF]),
    };
    let expected = json!({
        "hash": "0aff",
        "components": {"receivers": {"components": {"otlp": {"metadata": {"v": "1"}}}}},
    });
    assert_eq!(components_json(&list), expected);
}

/// C-117, C-261: the deepest message that the decoder accepts can be converted on a small stack. Deeper ones are
/// rejected.
#[test]
fn the_deepest_message_is_converted_on_a_small_stack() {
    let encode_nested = |depth: usize| {
        let mut health = wire::ComponentHealth::default();
        for _ in 0..depth {
            let map = [("c".to_owned(), health)].into();
            health = wire::ComponentHealth { component_health_map: map, ..Default::default() };
        }
        wire::AgentToServer { health: Some(health), ..Default::default() }.encode_to_vec()
    };
    let deepest = (1..100)
        .take_while(|depth| wire::AgentToServer::decode(encode_nested(*depth).as_slice()).is_ok())
        .last()
        .unwrap();
    let bytes = encode_nested(deepest);
    let convert = move || {
        let message = wire::AgentToServer::decode(bytes.as_slice()).unwrap();
        health_json(&message.health.unwrap()).to_string().len()
    };
    let worker = std::thread::Builder::new().stack_size(512 * 1024).spawn(convert).unwrap();
    assert!(worker.join().unwrap() > deepest);
    let error = wire::AgentToServer::decode(encode_nested(200).as_slice()).unwrap_err().to_string();
    assert!(error.contains("recursion limit reached"), "{error}");
}
