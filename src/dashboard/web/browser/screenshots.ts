/** Takes screenshots of the demo. Usage: `npm run screenshots -- FOLDER [VIEW | VIEW-dark]…`; all by default. */
import { setTimeout } from 'node:timers/promises'
import { launch, newPage } from './chromium'
import { AmporaNode, cleanUp } from './node'
import { setScheme, show, VIEWS } from './pages'

export async function main([folder = 'dist/screenshots', ...wanted]: string[]) {
  const browser = await launch()
  try {
    const node = await AmporaNode.demo()
    // The open rollout stalls at its silent agents.
    await setTimeout(15_000)
    const page = await newPage(browser, node, { viewport: { width: 1280, height: 800 } })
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
