/**
 * Measures the memory of a browser whose visible agents change 500 times a second.
 * Usage: `AMPORA_BIN=… npm run soak -- [MINUTES]`.
 *
 * A relay adds the events to the stream of a real node, which would itself send at most 400 a second for one page.
 */
import { readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { CDPSession } from 'playwright-core'
import { launch, newPage, open } from './chromium'
import { AmporaNode, cleanUp } from './node'
import { Relay } from './relay'

const AGENTS = 100
const ROUND_MS = 200
const SAMPLES = 12

/** An event that shows the round as the agent's version. */
function changed(row: object, round: number) {
  const at = new Date().toISOString()
  const object = { ...row, agent_version: String(round), last_change: at }
  return `event: agent.changed\ndata: ${JSON.stringify({ at, kind: 'agent.changed', object })}\n\n`
}

/** The renderer processes include the shared worker, which has a heap of its own. */
async function memory(browser: CDPSession, tab: CDPSession) {
  await tab.send('HeapProfiler.collectGarbage')
  const { usedSize } = await tab.send('Runtime.getHeapUsage')
  const { nodes } = await tab.send('Memory.getDOMCounters')
  const { processInfo } = await browser.send('SystemInfo.getProcessInfo')
  const resident = processInfo
    .filter(({ type }) => type === 'renderer')
    .map(({ id }) => Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${id}/status`, 'utf8'))?.[1]) * 1_024)
  return `heap ${(usedSize / 1e6).toFixed(1)} MB, ${nodes} DOM nodes, renderers ${(resident.reduce((a, b) => a + b) / 1e6).toFixed(0)} MB`
}

export async function main([minutes = '60']: string[]) {
  const browser = await launch()
  try {
    const node = await AmporaNode.serve(['log.level=error'])
    await node.simulate('web', AGENTS, '--per-socket=100')
    const rows: object[] = (await node.get(`/agents?fields=row&limit=${AGENTS}`)).items
    const relay = await Relay.start(node.url)
    const page = await newPage(browser, { url: relay.url, token: node.token })
    await open(page, '/agents?sort=name')
    const sessions = [await browser.newBrowserCDPSession(), await page.context().newCDPSession(page)] as const
    const start = Date.now()
    let round = 0
    let sent = 0
    for (let sample = 1; sample <= SAMPLES; sample++) {
      while (Date.now() - start < (Number(minutes) * 60_000 * sample) / SAMPLES) {
        round++
        for (const stream of relay.streams) {
          stream.write(rows.map((row) => changed(row, round)).join(''))
          sent += rows.length
        }
        await setTimeout(Math.max(0, start + round * ROUND_MS - Date.now()))
      }
      const seconds = (Date.now() - start) / 1_000
      const rate = sent / seconds
      const shown = await page.locator('[title^="Filter by agent_version"]').first().textContent()
      console.log(
        `${seconds.toFixed(0)} s, ${rate.toFixed(0)} events/s, shows round ${shown} of ${round}: ${await memory(...sessions)}`,
      )
    }
  } finally {
    await Promise.all([browser.close(), cleanUp()])
  }
}
