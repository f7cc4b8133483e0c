//! Tests of replies, reports, capabilities, components and disconnects (conformance groups G, H, T and U).

use ampora_time::BootTime;

use super::*;

/// C-083, C-085, C-087, C-211: the smallest complete reply. `TestSession` compares the whole message.
#[test]
fn a_heartbeat_is_only_acknowledged() {
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(1)), ACK);
    assert_eq!(test.report, None);
    assert_eq!(test.events, []);
    assert_eq!(test.session.poll_timeout(), None);
}

/// C-091, C-092, C-093: the report contains exactly the parts of the message.
#[test]
fn a_report_only_has_the_parts_of_the_message() {
    let mut test = TestSession::with_unknown_agent();
    let mut sent = full_report(0).components(b"h");
    sent.0.effective_config = Some(wire::EffectiveConfig::default());
    sent.0.package_statuses = Some(wire::PackageStatuses::default());
    sent.0.custom_capabilities = Some(wire::CustomCapabilities::default());
    sent.0.custom_message = Some(wire::CustomMessage::default());
    sent.0.connection_settings_status = Some(wire::ConnectionSettingsStatus::default());
    let message = sent.0.clone();
    test.reply_to(sent);
    let expected = Report {
        description: message.agent_description,
        capabilities: Some(CAPABILITIES),
        health: message.health,
        effective_config: message.effective_config,
        remote_config_status: message.remote_config_status,
        package_statuses: message.package_statuses,
        custom_capabilities: message.custom_capabilities,
        custom_message: message.custom_message,
        available_components: message.available_components,
        connection_settings_status: message.connection_settings_status,
    };
    assert_eq!(test.report.as_deref(), Some(&expected));

    test.reply_to(heartbeat(1).health(false));
    let health = Some(wire::ComponentHealth::default());
    assert_eq!(test.report.as_deref(), Some(&Report { health, ..Report::default() }));
}

/// C-046, C-080, C-081.
#[test]
fn capabilities_are_reported_if_they_changed_and_are_not_zero() {
    let mut test = TestSession::with_known_agent();
    test.reply_to(heartbeat(1).capabilities(0));
    assert_eq!((test.report.take(), test.session.capabilities()), (None, CAPABILITIES));
    test.reply_to(heartbeat(2).capabilities(u64::MAX - 1));
    let capabilities = Some(u64::MAX - 1);
    assert_eq!(test.report.as_deref(), Some(&Report { capabilities, ..Report::default() }));
    assert_eq!(test.session.capabilities(), u64::MAX - 1);
}

/// C-181, C-250: unsupported requests are acknowledged.
#[test]
fn a_request_for_settings_and_an_unknown_custom_message_are_acknowledged() {
    let mut test = TestSession::with_known_agent();
    let mut sent = heartbeat(1).health(true);
    sent.0.connection_settings_request = Some(wire::ConnectionSettingsRequest::default());
    sent.0.custom_message = Some(wire::CustomMessage::default());
    assert_eq!(test.reply_to(sent), ACK);
    assert!(test.report.is_some_and(|report| report.health.is_some() && report.custom_message.is_some()));
}

/// C-255, C-256, C-257, C-258.
#[test]
fn a_component_list_is_requested_once_per_hash_and_connection() {
    let capabilities = CAPABILITIES | agent::REPORTS_AVAILABLE_COMPONENTS;
    let with_hash = |number: u64, hash: &[u8]| heartbeat(number).capabilities(capabilities).components(hash);
    let mut test = TestSession::with_known_agent();
    assert_eq!(test.reply_to(heartbeat(1).components(b"one")), ACK, "the agent lacks the capability");
    assert_eq!(test.reply_to(with_hash(2, b"")), ACK, "without a hash");
    assert_eq!(test.reply_to(with_hash(3, b"one")), COMPONENTS);
    assert_eq!(test.events, [SessionEvent::ComponentsRequested]);
    assert_eq!(test.reply_to(with_hash(4, b"one")), ACK);
    assert_eq!(test.reply_to(with_hash(5, b"two")), COMPONENTS);
    test.components_known = true;
    assert_eq!(test.reply_to(with_hash(6, b"three")), ACK);
    test.components_known = false;
    test.reconnect();
    assert_eq!(test.reply_to(with_hash(7, b"two")), COMPONENTS);
    let mut list = with_hash(8, b"four");
    let components = list.0.available_components.as_mut().unwrap();
    components.components.insert("otlp".to_owned(), wire::ComponentDetails::default());
    assert_eq!(test.reply_to(list), ACK, "the message contains the list");
}

/// C-260: the full state includes the component list.
#[test]
fn the_component_list_is_not_requested_with_the_full_state() {
    let capabilities = CAPABILITIES | agent::REPORTS_AVAILABLE_COMPONENTS;
    let mut test = TestSession::with_unknown_agent();
    assert_eq!(test.reply_to(heartbeat(7).capabilities(capabilities).components(b"one")), FULL_STATE);
    assert_eq!(test.reply_to(full_report(8).capabilities(capabilities).components(b"one")), COMPONENTS);
}

/// C-088, C-263, C-264, C-267.
#[test]
fn a_disconnect_message_is_fully_processed_and_a_later_message_reconnects() {
    let mut test = TestSession::with_known_agent();
    test.session.set_desired(Some(A));
    let incoming = decode_http(Bytes::from(heartbeat(1).health(false).goodbye().0.encode_to_vec())).unwrap();
    let outcome = test.session.handle_message(
        incoming,
        &mut MessageContext {
            now: BootTime::ZERO,
            connection: test.connection,
            transport: test.transport,
            new_uid: None,
            full_state_allowed: &mut || true,
            components_known: &|_| true,
        },
    );
    assert!(outcome.goodbye && outcome.report.is_some_and(|report| report.health.is_some()));
    assert_eq!(outcome.reply.offer, None);
    assert_eq!(test.next_unsolicited(), None);
    assert_eq!(test.session.connection(), None);
    assert!(test.session.can_drop());
    assert_eq!(test.reply_to(heartbeat(2)), offer(A));
    assert_eq!(test.session.connection(), Some(test.connection));
    assert!(!test.session.can_drop());
}

/// C-266.
#[test]
fn the_delayed_end_of_an_older_connection_changes_nothing() {
    let mut test = TestSession::with_known_agent();
    test.connection = ConnectionKey(2);
    test.reply_to(heartbeat(1));
    test.session.connection_lost(ConnectionKey(1));
    assert_eq!(test.session.connection(), Some(ConnectionKey(2)));
    test.session.connection_lost(ConnectionKey(2));
    assert_eq!(test.session.connection(), None);
}

/// C-064, C-065: the reply has the old uid in `instance_uid`.
#[test]
fn a_new_uid_is_assigned_in_a_reply_to_the_old_one() {
    let mut test = TestSession::with_unknown_agent();
    test.transport = Transport::Http;
    let new_uid = InstanceUid::from_u128(42);
    let incoming = decode_http(Bytes::from(full_report(0).0.encode_to_vec())).unwrap();
    let outcome = test.session.handle_message(
        incoming,
        &mut MessageContext {
            now: BootTime::ZERO,
            connection: test.connection,
            transport: test.transport,
            new_uid: Some(new_uid),
            full_state_allowed: &mut || true,
            components_known: &|_| true,
        },
    );
    let message = outcome.reply.message;
    assert_eq!(message.instance_uid, UID.as_bytes().as_slice());
    assert_eq!(message.agent_identification.unwrap().new_instance_uid, new_uid.as_bytes().as_slice());
    let mut sent = heartbeat(1);
    sent.0.instance_uid = Bytes::copy_from_slice(new_uid.as_bytes());
    assert_eq!(test.reply_to(sent), ACK);
    assert_eq!(test.session.uid(), new_uid);
}
