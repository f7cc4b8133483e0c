//! Visits every value below a node, together with its path.

use crate::tree::YamlNode;

/// Calls `visit` for `node` and for each value in it. `path` is the path of `node`, and list items have the path of
/// their list. The recursion is bounded, because `yaml::read` has checked the depth.
pub(crate) fn walk<'a>(node: &'a YamlNode, path: &mut Vec<&'a str>, visit: &mut impl FnMut(&[&'a str], &'a YamlNode)) {
    visit(path, node);
    for item in node.items() {
        walk(item, path, visit);
    }
    for (key, value) in node.entries() {
        path.push(key.text().unwrap_or_default());
        walk(value, path, visit);
        path.pop();
    }
}
