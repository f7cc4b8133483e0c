/**
 * Measures the dashboard with a large fleet: loading, interactions, and the cost for the node.
 * Usage: `AMPORA_BIN=… npm run measure -- [AGENTS]`, with a release build.
 */
import { readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { launch, newPage, open } from './chromium'
import { AmporaNode, cleanUp } from './node'

const ROUNDS = 40
const SITES = 4

function report(what: string, times: number[]) {
  const sorted = times.toSorted((a, b) => a - b)
  const at = (share: number) => sorted[Math.ceil(share * sorted.length) - 1]!.toFixed(0)
  console.log(`${what}: median ${at(0.5)} ms, p95 ${at(0.95)} ms`)
}

/** Measures the time from navigation until an element is drawn, with an empty cache. */
async function loading(browser: Browser, node: AmporaNode, path: string, selector: string) {
  const times = []
  let bytes = 0
  for (let round = 0; round < 5; round++) {
    const page = await newPage(browser, node)
    bytes = 0
    page.on('response', (response) => (bytes += Number(response.headers()['content-length'] ?? 0)))
    await page.goto(path, { waitUntil: 'commit' })
    times.push(
      await page.evaluate(async (wanted) => {
        while (!document.querySelector(wanted)) await new Promise(requestAnimationFrame)
        return performance.now()
      }, selector),
    )
    await page.context().close()
  }
  report(`${path} usable after ${(bytes / 1_000).toFixed(0)} kB`, times)
}

/** Clicks, and waits until other rows are painted. This function runs in the browser. */
async function timeClick(element: HTMLElement) {
  const first = () => document.querySelector('tbody a')?.textContent
  performance.clearResourceTimings()
  const [before, start] = [first(), performance.now()]
  element.click()
  while (first() === before) await new Promise(requestAnimationFrame)
  // Layout and paint follow the callbacks of a frame.
  await new Promise((resolve) => window.setTimeout(resolve))
  const total = performance.now() - start
  const request = performance
    .getEntriesByType('resource')
    .find(({ name, startTime }) => startTime >= start && name.includes('/agents?'))
  return { total, request: request?.duration ?? 0 }
}

async function interaction(page: Page, what: string, selector: (round: number) => string) {
  const times = []
  for (let round = 0; round < ROUNDS; round++) {
    await setTimeout(300)
    times.push(await page.locator(selector(round)).first().evaluate(timeClick))
  }
  report(
    what,
    times.map(({ total }) => total),
  )
  report(
    '  its request',
    times.map(({ request }) => request),
  )
}

async function serverLoad(node: AmporaNode, what: string) {
  const ticks = () => {
    const fields = readFileSync(`/proc/${node.program.child.pid}/stat`, 'utf8').split(' ')
    return Number(fields[13]) + Number(fields[14])
  }
  const before = ticks()
  await setTimeout(30_000)
  console.log(`node ${what}: ${((ticks() - before) / 30).toFixed(1)} % of a core`)
}

export async function main([agents = '100000']: string[]) {
  const browser = await launch()
  try {
    const node = await AmporaNode.serve(['log.level=error'])
    for (let site = 0; site < SITES; site++) {
      await node.call('PUT', `/groups/site-${site}`, { selector: `site=${site}` })
      await node.simulate(
        `site${site}`,
        Number(agents) / SITES,
        '--per-socket=100',
        '--rate=30',
        `--label=site=${site}`,
      )
    }
    await node.simulate('z', 500, '--per-socket=100', '--profile=crash-looping')
    await serverLoad(node, 'without a dashboard')
    await loading(browser, node, '/', 'main a[href*=healthy]')
    await loading(browser, node, '/agents', 'tbody a')
    const page = await newPage(browser, node)
    await open(page, '/agents?sort=-name')
    await interaction(page, 'filter', (round) =>
      round % 2 ? 'button[aria-label^="Remove state"]' : 'button[aria-pressed]:has(:text-is("Healthy"))',
    )
    await interaction(page, 'sort', () => 'thead button')
    await interaction(page, 'next page', () => '[aria-label="Next page"]')
    await serverLoad(node, 'with the agents page open')
  } finally {
    await Promise.all([browser.close(), cleanUp()])
  }
}
