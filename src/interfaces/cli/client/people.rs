//! `ampora admin people`: lists the people who have signed in at the identity provider, and removes them.

use ampora_api_types::people::{DELETE_PERSON, LIST_PEOPLE, PersonList};
use ampora_api_types::tokens::LIST_TOKENS;
use clap::Subcommand;

use super::CommandContext;
use super::args::LimitArgs;
use super::cells::{age, cell, joined, optional};
use super::naming::{IdAndName, find_by_id_or_name};
use super::output::{Renderers, print_note};
use super::table::Table;
use crate::CliError;

/// The subcommands of `ampora admin people`.
#[derive(Debug, Subcommand)]
pub enum PeopleCommand {
    /// List people with their current role and sessions
    List(LimitArgs),
    /// End all sessions of a person, and free the name; the person can sign in again while a binding matches
    Remove {
        /// Name or id, from `admin people list`
        person: String,
    },
}

const LIST: Renderers<PersonList> = Renderers {
    text: |list, options| {
        Table::new(&list.items, options)
            .column("NAME", |person| &person.name)
            .column("ROLE", |person| optional(person.role.as_ref()))
            .teams(|person| person.team.as_ref())
            .column("SESSIONS", |person| person.sessions)
            .column("SIGNED IN", |person| age(&person.signed_in_at, options.now))
            .wide("CLAIMS", |person| joined(&person.claims, ","))
            .wide("ID", |person| &person.id)
            .render("nobody has signed in at an identity provider")
    },
    names: |list| list.items.iter().map(|person| cell(&person.name)).collect(),
};

pub(super) async fn run(context: &CommandContext, command: PeopleCommand) -> Result<(), CliError> {
    match command {
        PeopleCommand::List(limit) => context.list(LIST_PEOPLE.call(), limit.limit, LIST).await,
        PeopleCommand::Remove { person } => remove(context, &person.to_lowercase()).await,
    }
}

async fn remove(context: &CommandContext, which: &str) -> Result<(), CliError> {
    let people = context.client.list(LIST_PEOPLE.call(), None).await?.body.items;
    let person = find_by_id_or_name("person", which, &people, |person| IdAndName {
        id: cell(&person.id),
        name: cell(&person.name),
    })?;
    // If the person is not listed, send the request anyway, so that the node reports the error.
    let (id, name) = person.map_or((which, which), |person| (&person.id, &person.name));
    // The tokens are read first, because callers may remove themselves.
    let tokens = context.client.list(LIST_TOKENS.call(), None).await?.body.items;
    context.act_on(DELETE_PERSON.at([id]).request, name, &format!("{} removed", cell(name))).await?;
    let owned = tokens.iter().filter(|token| token.owner.as_deref() == Some(name));
    let owned: Vec<String> = owned.map(|token| format!("{} ({})", token.id, token.name)).collect();
    if !owned.is_empty() {
        print_note(&format!("tokens that {} owns still work: {}", cell(name), joined(owned, ", ")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ampora_api_types::people::Person;
    use ampora_api_types::tokens::Role;

    use super::*;
    use crate::client::testing::{A_MINUTE_AGO, rendered};

    #[test]
    fn list() {
        let person = |name: &str, role| Person {
            claims: vec!["groups=ops".to_owned()],
            id: "person-1".into(),
            issuer: "https://id.example".into(),
            name: name.into(),
            role,
            sessions: 2,
            signed_in_at: A_MINUTE_AGO.to_owned(),
            team: None,
        };
        let items = vec![person("ada@example.com", Some(Role::Operator)), person("grace", None)];
        insta::assert_snapshot!(rendered(LIST, &PersonList { applied_index: 7, r#continue: None, items }));
    }
}
