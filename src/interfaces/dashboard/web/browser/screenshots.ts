/** Takes screenshots of the demo. Usage: `npm run screenshots -- FOLDER [VIEW | VIEW-dark]…`; all by default. */
import { setTimeout } from 'node:timers/promises'
import { launch, newPage } from './chromium'
import { AmporaNode, cleanUp } from './node'
import { setScheme, show, VIEWS } from './pages'

/** The charts have one point for each minute. They get this time before the loss of data, and after it. */
const CHART_SECONDS = 300

export async function main([folder = 'dist/screenshots', ...wanted]: string[]) {
  const browser = await launch()
  try {
    const node = await AmporaNode.demo(`--calm-seconds=${CHART_SECONDS}`)
    await setTimeout(2 * CHART_SECONDS * 1_000)
    const page = await newPage(browser, node, { viewport: { width: 1440, height: 1080 } })
    for (const [name, view] of Object.entries(VIEWS)) {
      const files = [name, `${name}-dark`].filter((file) => !wanted.length || wanted.includes(file))
      if (files.length) await show(page, node, view)
      for (const file of files) {
        await setScheme(page, file === name ? 'light' : 'dark')
        await page.screenshot({ path: `${folder}/${file}.png` })
      }
    }
  } finally {
    await Promise.all([browser.close(), cleanUp()])
  }
}
