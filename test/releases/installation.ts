// Drives any release of Instar through its own `instar` command.
// `scripts/write-vectors.mjs` imports this file without compiling it.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { createControlClient } from '@instar/cli'
import { errorCodeOf } from '@instar/formats'
import { type PeerStatus, readControlApiAccess } from '@instar/node/control'

/** The root folder of this repository. */
export const clone = join(import.meta.dirname, '../..')

const stops = new Map<string, () => Promise<unknown>>()
const waitTimeoutMs = 240_000
/** The main module of a release can import these. */
const classFiles = [
  'tally',
  'courier',
  'courier-twin',
  'letters',
  'letters-stored',
  'letters-collections',
  'letters-by-hand'
].map(name => `${name}.ts`)

/** Stops all peers that any installation has started. */
export async function stopPeers(): Promise<void> {
  await Promise.all([...stops.values()].map(stop => stop()))
}

/**
 * One installation of Instar: a built repository or an unpacked archive. Its commands run in `home`, which holds the folder `keys` and one
 * data directory for each peer.
 */
export class Installation {
  readonly home: string
  /** The module from which the classes import their validators. */
  validators: 'zod' | './zod-stand-in.js' = 'zod'
  readonly #folder: string
  readonly #options: { readonly cwd: string; readonly env: NodeJS.ProcessEnv }

  constructor(folder: string, home: string, env: NodeJS.ProcessEnv = {}) {
    this.home = home
    this.#folder = folder
    this.#options = { cwd: home, env: { ...process.env, ...env } }
  }

  /** Runs a command for a peer, and returns its output. Rejects with its error message if it fails. */
  async run(peer: string, ...words: readonly string[]): Promise<string> {
    const command = join(this.#folder, 'bin/instar')
    return (await promisify(execFile)(command, withOptions(words, '--data', peer), this.#options)).stdout.trim()
  }

  /** Like `run`, for a command that signs: adds `--keys` and `--yes`. */
  sign(peer: string, ...words: readonly string[]): Promise<string> {
    return this.run(peer, '--timeout', '3m', ...withOptions(words, '--keys', 'keys', '--yes'))
  }

  /** Returns an invitation with which a new peer can join through `peer`. */
  ticket(peer: string, ...words: readonly string[]): Promise<string> {
    return this.run(peer, 'ticket', '--keys', 'keys', ...words)
  }

  /** Creates a network, and starts its first peer. `main` is the source of the class, by default `Tally`. */
  async create(
    peer: string,
    main?: string,
    options?: readonly string[],
    ofNetwork: readonly string[] = []
  ): Promise<void> {
    await this.run(
      peer,
      'network',
      'create',
      '--class',
      await this.writeModule(1, main),
      '--keys',
      'keys',
      '--no-passphrase',
      ...ofNetwork
    )
    await this.start(peer, undefined, options)
  }

  /** Starts a peer, or lets it join with a ticket. Resolves when it serves calls. */
  async start(peer: string, ticket?: string, options: readonly string[] = []): Promise<void> {
    await this.launch(peer, ticket, options)
    await this.until(peer, 'serves', ({ served }) => served !== undefined)
  }

  /** Like `start`, but resolves as soon as the peer accepts commands. */
  async launch(peer: string, ticket?: string, options: readonly string[] = []): Promise<void> {
    const words = [...(ticket === undefined ? ['peer', 'start'] : ['join', '-']), '--data', peer, '--json', ...options]
    const listen = options.includes('--listen') ? [] : ['--listen', '/ip4/127.0.0.1/tcp/0']
    const child = spawn(join(this.#folder, 'bin/instar'), [...words, ...listen], this.#options)
    child.stdin.on('error', () => undefined).end(ticket)
    const ended = once(child, 'close')
    stops.set(peer, () => (child.kill() ? ended : Promise.resolve()))
    let output = ''
    await new Promise((resolve, reject) => {
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', data => (output += String(data)).includes('"ticket"') && resolve(undefined))
      ended.then(() => reject(new Error(`${peer} has ended: ${output}`)), reject)
    })
  }

  /** Builds a module, by default a patch, with the libraries of this installation, and publishes it as this version. */
  async release(
    peer: string,
    version: number,
    main?: string,
    schedule = 'eager',
    ...more: readonly string[]
  ): Promise<void> {
    const quickly = ['--schedule', schedule, '--probation', '0s', '--stable', '0s', '--no-wait']
    await this.sign(peer, 'release', await this.writeModule(version, main), ...quickly, ...more)
  }

  /** Calls a method through a peer, and returns the result. */
  async call(peer: string, ...words: readonly string[]): Promise<unknown> {
    return (JSON.parse(await this.run(peer, 'call', ...words, '--json')) as { result: unknown }).result
  }

  /** Waits until the status of a peer meets a condition. The peer may restart meanwhile. */
  async until(peer: string, what: string, holds: (status: PeerStatus) => boolean): Promise<PeerStatus> {
    const endMs = performance.now() + waitTimeoutMs
    for (let pauseMs = 100; ; pauseMs = Math.min(1.2 * pauseMs, 1000)) {
      const status = await this.#fetchStatus(peer).catch(String)
      if (typeof status !== 'string' && holds(status)) return status
      if (performance.now() > endMs) throw new Error(`${peer} never ${what}: ${JSON.stringify(status)}`)
      await delay(pauseMs)
    }
  }

  /** Waits until a peer has committed a version. */
  committed(peer: string, wanted: number): Promise<PeerStatus> {
    return this.reaches(peer, wanted, 'committed')
  }

  /** Waits until a version has this phase at a peer. With `release`, the peer must also run that release of Instar. */
  reaches(peer: string, version: number, phase: string, release?: string): Promise<PeerStatus> {
    return this.until(
      peer,
      `has version ${version} ${phase} under ${release ?? 'any Instar'}`,
      ({ instar, versions }) =>
        instar === (release ?? instar) && versions.some(each => each.version === version && each.phase === phase)
    )
  }

  /** Writes a project that uses the libraries of this installation, and returns the path of its main module. */
  async writeModule(version: number, main = "export { default } from './tally.js'"): Promise<string> {
    const project = join(this.home, `source-${version}`)
    await mkdir(project)
    await symlink(join(this.#folder, 'node_modules'), join(project, 'node_modules'))
    for (const name of [...classFiles, 'zod-stand-in.ts']) {
      const code = await readFile(join(import.meta.dirname, name), 'utf8')
      await writeFile(join(project, name), code.replace("from 'zod'", `from '${this.validators}'`))
    }
    // A module that defines a program can name this folder as its files.
    await cp(join(clone, 'packages/examples/src/notes/v1'), join(project, 'notes'), { recursive: true })
    await writeFile(join(project, 'package.json'), '{ "name": "tally", "type": "module" }')
    await writeFile(join(project, 'main.ts'), `${main}\nexport const version = ${version}\n`)
    return join(project, 'main.ts')
  }

  /** Asks the peer directly, because a process for each poll would cost more than the peers. An older peer needs its own command. */
  async #fetchStatus(peer: string): Promise<PeerStatus> {
    try {
      return await createControlClient(await readControlApiAccess(join(this.home, peer))).status()
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'OtherRelease') throw thrown
      return JSON.parse(await this.run(peer, 'status', '--json')) as PeerStatus
    }
  }
}

/** Adds options to a command line. The words after `--` belong to a program, so they stay last. */
function withOptions(words: readonly string[], ...options: readonly string[]): string[] {
  return words.toSpliced(words.includes('--') ? words.indexOf('--') : words.length, 0, ...options)
}
