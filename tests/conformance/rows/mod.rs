//! The rows of the checklist by group, each with its test or the reason why it has none.

mod a_endpoint;
mod b_exchange;
mod b_framing;
mod c_limits;
mod d_encoding;
mod d_http;
mod e_limits;
mod extra;
mod f_identity;
mod first_contact;
mod floods;
mod forgotten;
mod g_capabilities;
mod gateways;
mod h_replies;
mod i_sequence;
mod i_status;
mod j_status;
mod k_bodies;
mod k_offers;
mod k_rules;
mod l_settings;
mod m_credentials;
mod n_requests;
mod p_liveness;
mod q_packages;
mod r_commands;
mod s_custom;
mod shares;
mod t_components;
mod u_connection;
mod u_duplicates;
mod u_socket;
mod v_authentication;
mod v_enrollment;
mod w_bad_requests;
mod x_overload;
mod x_storm;
mod y_compatibility;
mod z_security;

pub(crate) use extra::EXTRA_TESTS;
pub(crate) use first_contact::NEW_AGENT_TESTS;
pub(crate) use floods::FLOOD_TESTS;
pub(crate) use forgotten::FORGOTTEN_AGENT_TESTS;
pub(crate) use gateways::GATEWAY_TESTS;
pub(crate) use shares::SHARE_TESTS;

use crate::row::Row;

/// Returns all rows in order.
pub(crate) fn all() -> Vec<Row> {
    let groups = [
        a_endpoint::ROWS,
        b_framing::ROWS,
        b_exchange::ROWS,
        c_limits::ROWS,
        d_http::ROWS,
        d_encoding::ROWS,
        e_limits::ROWS,
        f_identity::ROWS,
        g_capabilities::ROWS,
        h_replies::ROWS,
        i_status::ROWS,
        i_sequence::ROWS,
        j_status::ROWS,
        k_rules::ROWS,
        k_offers::ROWS,
        k_bodies::ROWS,
        l_settings::ROWS,
        m_credentials::ROWS,
        n_requests::ROWS,
        p_liveness::ROWS,
        q_packages::ROWS,
        r_commands::ROWS,
        s_custom::ROWS,
        t_components::ROWS,
        u_connection::ROWS,
        u_duplicates::ROWS,
        u_socket::ROWS,
        v_authentication::ROWS,
        w_bad_requests::ROWS,
        x_overload::ROWS,
        x_storm::ROWS,
        y_compatibility::ROWS,
        z_security::ROWS,
    ];
    let mut rows: Vec<Row> = groups.into_iter().flatten().map(Row::duplicate).collect();
    rows.sort_by_key(|row| row.id);
    rows
}
