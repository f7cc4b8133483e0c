/** Runs the real binary: nodes, the demo and agents. `AMPORA_BIN` selects another one than the debug build. */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'

export const TARGET = resolve('../../../..', process.env.CARGO_TARGET_DIR ?? 'target')
export const AMPORA = process.env.AMPORA_BIN ?? join(TARGET, 'debug/ampora')

/** Only a hang takes this long. */
export const HANG_MS = 120_000

/** Polls until `find` returns a truthy value. */
export async function until<T>(what: string, find: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (const end = Date.now() + HANG_MS; Date.now() < end; await setTimeout(100)) {
    const found = await find()
    if (found) return found
  }
  throw new Error(`timed out waiting for ${what}`)
}

/** The programs that were started since the last `cleanUp`. */
export const programs: Program[] = []
const directories: string[] = []
const env = { PATH: process.env.PATH }

export function temporaryDirectory() {
  directories.push(mkdtempSync(join(tmpdir(), 'ampora-browser-')))
  return directories.at(-1)!
}

/** Stops all programs and removes their files. */
export async function cleanUp() {
  await Promise.all(programs.splice(0).map((program) => program.stop('SIGKILL')))
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
}

/** A child process in a process group of its own. It is interrupted if this process dies. */
export class Program {
  readonly child: ChildProcess
  /** The command of `ampora`, or the name of another executable. */
  readonly name: string
  /** The end of what the program has printed. */
  output = ''
  private hasEnded = false

  constructor(args: string[], executable = AMPORA, cwd = temporaryDirectory()) {
    this.name = executable === AMPORA ? args[0]! : basename(executable)
    this.child = spawn('setpriv', ['--pdeathsig', 'INT', executable, ...args], {
      cwd,
      env: { ...env, TMPDIR: cwd, XDG_CONFIG_HOME: cwd },
      detached: true,
    })
    this.child.on('close', () => (this.hasEnded = true))
    for (const stream of [this.child.stdout!, this.child.stderr!])
      stream.on('data', (text) => (this.output = (this.output + text).slice(-100_000)))
    programs.push(this)
  }

  /** Waits for matching output. */
  prints = (pattern: RegExp) =>
    until(String(pattern), () => {
      const found = pattern.exec(this.output)?.[0]
      if (!found && this.hasEnded) throw new Error(`the program ended without ${pattern}:\n${this.output}`)
      return found
    })

  async stop(signal: NodeJS.Signals = 'SIGINT') {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return
    process.kill(-this.child.pid!, signal)
    await once(this.child, 'exit')
  }
}

let seed = 100

/** A running node. */
export class AmporaNode {
  readonly url: string
  readonly opampAddress: string
  readonly token: string

  private constructor(
    readonly program: Program,
    readonly directory: string,
  ) {
    const running = JSON.parse(readFileSync(join(directory, 'node.json'), 'utf8'))
    this.url = `http://${running.admin_address}`
    this.opampAddress = running.opamp_address
    this.token = readFileSync(join(directory, 'admin.token'), 'utf8').trim()
  }

  static async serve(settings: string[] = [], directory = temporaryDirectory()) {
    const ports = ['opamp', 'admin', 'peer'].map((listener) => `${listener}.listen=127.0.0.1:0`)
    const program = new Program([
      'serve',
      '--data-dir',
      directory,
      ...[...ports, ...settings].map((one) => `--set=${one}`),
    ])
    await program.prints(/ampora dashboard/)
    return new AmporaNode(program, directory)
  }

  /** Runs `ampora demo` until its failing version is rolled back. */
  static async demo(...options: string[]) {
    const program = new Program(['demo', ...options])
    await program.prints(/http:\S+#/)
    const node = new AmporaNode(program, await program.prints(/(?<=--data-dir )\S+(?=\n)/))
    await until('the rollback', async () => (await node.get('/rollouts?state=rolled_back')).items.length)
    return node
  }

  /** Calls the REST API as an administrator. A call that a busy node refuses is repeated. */
  async call(method: string, path: string, body?: object) {
    const headers = { Authorization: `Bearer ${this.token}`, 'Content-Type': 'application/json' }
    const response = await until(`${method} ${path}`, async () => {
      const answer = await fetch(`${this.url}/api/v1${path}`, { method, headers, body: JSON.stringify(body) })
      if (![429, 503].includes(answer.status)) return answer
      await answer.body?.cancel()
    })
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`)
    return response.status === 204 ? undefined : response.json()
  }

  get = (path: string) => this.call('GET', path)

  /** Runs a command against this node and returns its output. */
  run = async (...args: string[]) =>
    (await promisify(execFile)(AMPORA, [...args, '--data-dir', this.directory], { env })).stdout.trim()

  /** Waits until exactly this many agents match. */
  hasAgents = (count: number, filter: string) =>
    until(
      `${count} × ${filter}`,
      async () => (await this.get(`/agents/counts?${new URLSearchParams({ filter })}`)).total === count,
    )

  /** Connects simulated agents named `NAME-01` and so on. */
  async simulate(name: string, count: number, ...options: string[]) {
    const url = `ws://${this.opampAddress}/v1/opamp`
    const program = new Program([
      'agents',
      'simulate',
      `--opamp-url=${url}`,
      `--count=${count}`,
      `--seed=${seed++}`,
      `--label=host.name=${name}-{#}`,
      ...options,
    ])
    await this.hasAgents(count, `name=~${name}-*, state=connected`)
    return program
  }
}
