/** Keeps what explains a failed test: a screenshot of each tab, the browser's console and the log of each program. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, BrowserContext } from 'playwright-core'
import { programs, TARGET } from './node'

const LINES_MAX = 5_000
const NAME_MAX = 100
const SCREENSHOT_TIMEOUT_MS = 20_000

const lines: string[] = []

function note(text: string) {
  if (lines.push(`${new Date().toISOString()} ${text}`) > LINES_MAX) lines.shift()
}

/** Records the console, the script errors and the requests of all tabs of a context. */
export function record(context: BrowserContext) {
  context.on('console', (message) => note(`${message.type()}: ${message.text()}`))
  context.on('weberror', (thrown) => note(`uncaught: ${thrown.error().stack}`))
  context.on('request', (request) => note(`> ${request.method()} ${request.url()}`))
  context.on('response', (response) => note(`< ${response.status()} ${response.url()}`))
  context.on('requestfailed', (request) => note(`< ${request.failure()?.errorText} ${request.url()}`))
}

/** Writes the evidence to a folder that is named after the test, and prints its path. */
export async function keepEvidence(test: string, browser?: Browser) {
  const folder = join(TARGET, 'tmp/browser', test.replaceAll(/\W+/g, '-').slice(0, NAME_MAX))
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })
  for (const [index, page] of (browser?.contexts() ?? []).flatMap((context) => context.pages()).entries()) {
    const path = join(folder, `tab-${index + 1}.png`)
    note(`tab ${index + 1} is at ${page.url()}`)
    await page.screenshot({ path, timeout: SCREENSHOT_TIMEOUT_MS }).catch((error) => note(`no screenshot: ${error}`))
  }
  writeFileSync(join(folder, 'console.log'), lines.map((line) => `${line}\n`).join(''))
  for (const [index, { name, output }] of programs.entries())
    writeFileSync(join(folder, `${index + 1}-${name}.log`), output)
  console.error(`The screenshots and logs of this failure are in ${folder}`)
}
