//! Checks that the links which the server, the command line and the documents build lead to pages of the dashboard.

use regex::Regex;

use super::tree::Tree;

const ROUTER: &str = "src/interfaces/dashboard/web/src/router.tsx";

/// The file that chooses the pages for signing in, before the router is asked.
const MAIN: &str = "src/interfaces/dashboard/web/src/main.tsx";

/// The file that has the values of `$subject` in [`ADMIN_ROUTE`].
const ADMIN_PAGE: &str = "src/interfaces/dashboard/web/src/pages/admin/AdminPage.tsx";
const ADMIN_ROUTE: &str = "/admin/$subject";

/// The files with links, by the start of their path, each with a pattern whose group is the path of a link.
const LINKS: [(&str, &str); 5] = [
    ("src/server/notifications/message.rs", r#""(/[^"?]*)"#),
    ("src/server/oidc/", r#"CALLBACK_PATH: &str = "([^"]*)"#),
    ("src/interfaces/cli/", r#""\{\}(/[^"?]*)[^"]*",\s+[\w.]+base_url\(\)"#),
    ("docs/", r"https://ampora\.example[\w.:]*(/[\w/-]*)"),
    ("docs/reference/dashboard.md", r"`(/[^`?]*)"),
];

/// The first segments of the paths that the server answers itself.
const NOT_PAGES: [&str; 4] = ["api", "health", "metrics", "v1"];

/// A match of a pattern's group.
struct Capture<'a> {
    file: &'a str,
    text: &'a str,
}

fn captures<'a>(tree: &'a Tree, path_start: &'a str, pattern: &str) -> Vec<Capture<'a>> {
    let pattern = Regex::new(pattern).unwrap();
    let mut found = Vec::new();
    for (file, content) in tree.texts(move |path| path.starts_with(path_start)) {
        for groups in pattern.captures_iter(content) {
            found.push(Capture { file, text: groups.get(1).unwrap().as_str() });
        }
    }
    found
}

/// Returns the paths of all pages. A segment that begins with `$` is a parameter.
fn routes(tree: &Tree) -> Vec<String> {
    let mut pages = captures(tree, ROUTER, r"\bpath: '([^']+)'");
    pages.extend(captures(tree, MAIN, r"'(/sign-in/[^']+)'"));
    pages.retain(|page| page.text != ADMIN_ROUTE);
    let subjects = captures(tree, ADMIN_PAGE, r"([\w-]+)'?: \{\s+label: '");
    let admin_pages = subjects.iter().map(|subject| ADMIN_ROUTE.replace("$subject", subject.text));
    pages.iter().map(|page| page.text.to_owned()).chain(admin_pages).collect()
}

fn matches_route(link: &str, route: &str) -> bool {
    link.split('/').count() == route.split('/').count()
        && link.split('/').zip(route.split('/')).all(|(given, wanted)| given == wanted || wanted.starts_with('$'))
}

/// Finds links without a page, and patterns that no longer find a link.
pub(crate) fn dead_links(tree: &Tree) -> Vec<String> {
    let routes = routes(tree);
    let mut found = Vec::new();
    for (path_start, pattern) in LINKS {
        let links = captures(tree, path_start, pattern);
        if links.is_empty() {
            found.push(format!("{path_start} has no link that the check recognizes"));
        }
        for Capture { file, text: link } in links {
            let is_page = link.split('/').nth(1).is_none_or(|first| !NOT_PAGES.contains(&first));
            if is_page && !routes.iter().any(|route| matches_route(link, route)) {
                found.push(format!("{file}: {link}"));
            }
        }
    }
    found
}

#[test]
fn links_without_a_page_are_found() {
    let tree = Tree::of(&[
        (ROUTER, "path: '/', path: '/rollouts/$id', path: '/admin/$subject'"),
        (MAIN, "'/sign-in/callback'"),
        (ADMIN_PAGE, "cluster: { label: 'Cluster' }, 'role-bindings': { label: 'Role bindings' }"),
        ("src/server/notifications/message.rs", r#""/rollouts/{id}?a=b" "/admin/cluster" "/admin/nodes" "/cluster""#),
        ("src/server/oidc/a.rs", r#"const CALLBACK_PATH: &str = "/sign-in/callback";"#),
        ("docs/a.md", "https://ampora.example/api/docs, https://ampora.example.com/admin/role-bindings"),
        ("docs/reference/dashboard.md", "`/` and `/activity?group=prod`"),
    ]);
    let expected = [
        "src/server/notifications/message.rs: /admin/nodes",
        "src/server/notifications/message.rs: /cluster",
        "src/interfaces/cli/ has no link that the check recognizes",
        "docs/reference/dashboard.md: /activity",
    ];
    assert_eq!(dead_links(&tree), expected);
}
