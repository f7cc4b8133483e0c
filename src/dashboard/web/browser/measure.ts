/**
 * Measures the dashboard with a large fleet: loading, interactions, the cost for the node, and memory over time.
 * Usage: `AMPORA_BIN=… npm run measure -- [AGENTS] [MINUTES]`, with a release build.
 */
import { readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { launch, newPage, open } from './chromium'
import { AmporaNode, cleanUp } from './node'

const ROUNDS = 20
const SITES = 4
const CHANGES_PER_SECOND = 500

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

/** Measures the time from a click until the table has other rows. */
async function interaction(page: Page, what: string, selector: (round: number) => string) {
  const times = []
  for (let round = 0; round < ROUNDS; round++) {
    await setTimeout(300)
    times.push(
      await page
        .locator(selector(round))
        .first()
        .evaluate(async (element: HTMLElement) => {
          const first = () => document.querySelector('tbody a')?.textContent
          const [before, start] = [first(), performance.now()]
          element.click()
          while (first() === before) await new Promise(requestAnimationFrame)
          return performance.now() - start
        }),
    )
  }
  report(what, times)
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

/** Changes the visible agents continuously, and prints the size of the heap. */
async function memory(page: Page, node: AmporaNode, minutes: number) {
  await open(page, '/agents?sort=name&labels=round')
  const { items } = await node.get('/agents?sort=name&fields=row&limit=100')
  const session = await page.context().newCDPSession(page)
  let changes = 0
  const change = () =>
    node.call('PUT', `/agents/${items[changes++ % items.length].instance_uid}/labels`, { round: String(changes) })
  const start = Date.now()
  for (let step = 1; step <= 10; step++) {
    while (Date.now() - start < minutes * 6_000 * step) {
      await Promise.all(Array.from({ length: 25 }, change))
      await setTimeout(Math.max(0, start + (changes * 1_000) / CHANGES_PER_SECOND - Date.now()))
    }
    await session.send('HeapProfiler.collectGarbage')
    const { usedSize } = await session.send('Runtime.getHeapUsage')
    console.log(`${((Date.now() - start) / 1_000).toFixed(0)} s, ${changes} changes: ${(usedSize / 1e6).toFixed(1)} MB`)
  }
}

export async function main([agents = '100000', minutes = '60']: string[]) {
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
    await memory(page, node, Number(minutes))
  } finally {
    await Promise.all([browser.close(), cleanUp()])
  }
}
