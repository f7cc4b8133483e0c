#!/usr/bin/env bash
# Playwright's `fill` sometimes puts its text in front of the text of a CodeMirror editor, instead of replacing it.
#
# playwright-core 1.66.0 selects the old text in the DOM, and then types. @codemirror/view 6.44.3 learns of that
# selection only by a later event. If the page dispatches any transaction in between, such as the result of a linter,
# the editor restores its own cursor. `fill` reports success. Selecting with the keyboard is safe.
#
# Needs Node.js 20 with npm, and Chromium. Exits with 0 if the behaviour reproduces, and with 1 otherwise.
#
# Seen with Chromium 156 on Linux (the first number varies):
#   the old text stayed in 54 of 100 tries with fill, and in 0 with the keyboard
set -euo pipefail

browser="$(command -v chromium-headless-shell || command -v chromium)"
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

npm init -y >/dev/null
npm install --silent --no-audit --no-fund --ignore-scripts playwright-core@1.66.0 esbuild@0.28.2 \
	@codemirror/view@6.44.3 @codemirror/state@6.7.6 @codemirror/commands@6.11.2

cat >editor.js <<'JS'
import {defaultKeymap} from '@codemirror/commands';
import {EditorView, keymap} from '@codemirror/view';

const view = new EditorView({parent: document.body, extensions: keymap.of(defaultKeymap)});
// An empty transaction in the frame after the editor gains the focus.
view.contentDOM.addEventListener('focus', () => requestAnimationFrame(() => view.dispatch({})));
window.reset = () => {
    view.contentDOM.blur();
    view.dispatch({changes: {from: 0, to: view.state.doc.length, insert: 'old\ntext'}, selection: {anchor: 0}});
};
JS
npx esbuild editor.js --bundle --outfile=bundle.js --log-level=error

cat >finding.mjs <<'JS'
import {chromium} from 'playwright-core';

const TRIES = 100;
const browser = await chromium.launch({executablePath: process.argv[2]});
const page = await browser.newPage();
await page.addScriptTag({path: 'bundle.js'});
const editor = page.getByRole('textbox');

async function failuresOf(replace) {
    let failures = 0;
    for (let i = 0; i < TRIES; i++) {
        await page.evaluate('reset()');
        await replace();
        if ((await editor.innerText()) !== 'new') failures++;
    }
    return failures;
}
const fill = await failuresOf(() => editor.fill('new'));
const keys = await failuresOf(() => editor.press('ControlOrMeta+a').then(() => page.keyboard.insertText('new')));
await browser.close();
console.log(`the old text stayed in ${fill} of ${TRIES} tries with fill, and in ${keys} with the keyboard`);
process.exit(fill > 0 && keys === 0 ? 0 : 1);
JS
node finding.mjs "$browser"
