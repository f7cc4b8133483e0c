#!/usr/bin/env bash
# Elastic's OpAMP client for Node.js drops the query string of its endpoint.
#
# @elastic/opamp-client-node 0.5.0, given http://host/v1/opamp?tenant=blue, posts to /v1/opamp and logs no warning. A
# gateway therefore cannot identify tenants or regions by the query string. A path or a header works.
#
# Needs Node.js 20 with npm. Exits with 0 if the bug reproduces, and with 1 otherwise.
#
# Seen with Node.js 20 on Linux:
#   endpoint /v1/opamp?tenant=blue, requested /v1/opamp
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

npm init -y >/dev/null
npm install --silent --no-audit --no-fund --ignore-scripts @elastic/opamp-client-node@0.5.0

cat >finding.js <<'NODE'
const http = require('node:http');
const {createOpAMPClient} = require('@elastic/opamp-client-node');

const WANTED = '/v1/opamp?tenant=blue';

const server = http.createServer((request, response) => {
    console.log(`endpoint ${WANTED}, requested ${request.url}`);
    response.writeHead(503);
    response.end();
    process.exit(request.url === WANTED ? 1 : 0);
});
server.listen(0, '127.0.0.1', () => {
    const client = createOpAMPClient({endpoint: `http://127.0.0.1:${server.address().port}${WANTED}`});
    client.setAgentDescription({identifyingAttributes: {'service.name': 'checkout'}});
    client.start();
});
setTimeout(() => process.exit(2), 60_000);
NODE
node finding.js
