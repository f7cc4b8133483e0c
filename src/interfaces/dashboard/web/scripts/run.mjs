/** Runs a TypeScript module: `node scripts/run.mjs browser/measure.ts …`. Vite compiles it. */
import { runnerImport } from 'vite'

const [path, ...args] = process.argv.slice(2)
const { module } = await runnerImport(`./${path}`, { configFile: false, logLevel: 'error' })
await module.main(args)
