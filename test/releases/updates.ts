// Builds real archives of later releases of Instar, and starts a network of peers that update to them.

import { readdirSync } from 'node:fs'
import { appendFile, copyFile, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { runCliCaptured } from '@instar/cli'
import { instarVersion } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { expect, onTestFinished } from 'vitest'
import { afterFile } from '../after-file.js'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { run } from './home.js'
import { clone } from './installation.js'

export const updatePollOptions = { timeout: 400_000, interval: 500 }
export const selfUpdateOptions = ['--set', 'selfUpdate=true']

/** Returns the version number of a release that is `series` minor versions ahead of this build. */
export function laterRelease(series: number, patch = 0): string {
  const [major, minor] = instarVersion.split('.').map(Number)
  return `${major}.${minor! + series}.${patch}`
}

/**
 * Code that runs first in each process of an update's candidate release. It logs the start, and injects the fault that the file `fault`
 * beside the peer's data directory names.
 */
const prelude = String.raw`
const [fs, net] = ['fs', 'net'].map(name => process.getBuiltinModule(name))
const [, home = '/tmp', peer] = /^(.*)\/(peer-\d+)\//.exec(import.meta.filename) ?? []
const role = process.env.INSTAR_RUNS_AS
fs.appendFileSync(home + '/starts', [peer, role, RELEASE].join(' ') + '\n')
const has = fault => fs.existsSync(home + '/fault') && fs.readFileSync(home + '/fault', 'utf8') === role + ' ' + fault
globalThis.hasFault = has
if (has('crashes')) throw new Error('a test has broken this release')
if (has('hangs')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
if (has('converts')) process.on('exit', () => fs.writeFileSync(process.argv.at(-1) + '/config.json', '{"novelty":1}'))
if (role === 'candidate') {
  const { Server } = process.getBuiltinModule('http')
  const { emit } = Server.prototype
  Server.prototype.emit = function (event, request, response) {
    if (event !== 'request' || request.url.startsWith('/v1/')) return emit.apply(this, arguments)
    const refuses = has('refuses callers') || has('refuses callers at ' + request.socket.localPort)
    return refuses ? response.writeHead(403).end() : emit.apply(this, arguments)
  }
}
if (has('is cut off')) {
  const { write } = net.Socket.prototype
  net.Socket.prototype.write = function (...given) {
    return this.remotePort === undefined ? write.apply(this, given) : !this.destroy()
  }
}
`

/**
 * Bugs that a test can plant in the access control for callers, by fault name. Each pattern ends where an `if` condition in the peer's
 * bundle begins.
 */
const accessControlBugs = {
  'demands a token': [/if\((?=\s*\w+\.\s*requireToken===\s*true\|\|)/, true],
  'is not public': [/if\((?=\s*\w+\.\s*public===\s*true&&\s*!isOwnPath)/, false],
  'refuses clients': [/if\((?=\s*!isTokenProofValid\()/, true],
  'refuses public clients': [/if\((?=\s*this\.\s*#init\.\s*isPublic\)\s*return)/, false]
} as const

/** Edits the peer's bundle, so that each condition in `accessControlBugs` has a fixed value while its fault is set. */
function plantAccessControlBugs(bundle: string): string {
  return Object.entries(accessControlBugs).reduce((text, [fault, [place, value]]) => {
    if (!place.test(text)) throw new Error(`The peer has no place for the fault "${fault}": update its pattern.`)
    return text.replace(place, `$&hasFault("${fault}")?${value}:`)
  }, bundle)
}

/** The path of Node in an archive. */
export const bundledNodePath = `node_modules/node-${process.platform}-${process.arch}/bin/node`

/**
 * The files that a lean archive omits. A peer never loads them, because its programs are bundled. In such an archive, Node is a script that
 * starts the test's own Node.
 */
const leanArchiveExcludes = [
  '*.ts',
  '*.md',
  'docs',
  'deps',
  'packages/*/dist/[!b]*/*',
  'chunk-*',
  'prebuilds/[!l]*',
  bundledNodePath,
  ...readdirSync(join(clone, 'node_modules'))
    .filter(name => !/^(\.bin|@instar|@napi-rs|(classic-)?level|node-.*|@?msgpackr-extract|detect-libc)$/.test(name))
    .map(name => `node_modules/${name}`)
]

let packed: Promise<string> | undefined

/** Packs this repository. The file `open.tgz` lacks the two end blocks of a tar archive, so that appended entries can replace earlier ones. */
async function pack(node: string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-archives-'))
  afterFile(() => {
    packed = undefined
    return rm(folder, { recursive: true, force: true })
  })
  const options = ['--blocking-factor=1', ...leanArchiveExcludes.map(each => `--exclude=${each}`)]
  const script = `import { packServer } from ${JSON.stringify(join(clone, 'scripts/pack-server.mjs'))}
    const whole = fs.readFileSync(packServer(process.cwd(), ${JSON.stringify(options)}))
    fs.writeFileSync('open.tgz', zlib.gzipSync(whole.subarray(0, -1024), { level: 0 }))`
  await run(process.execPath, ['--input-type=module', '--eval', script], { cwd: folder })
  await mkdir(join(folder, 'instar', bundledNodePath, '..'), { recursive: true })
  await writeFile(join(folder, 'instar', bundledNodePath), `#!/bin/sh\nexec '${node}' "$@"\n`, { mode: 0o755 })
  return folder
}

/**
 * Builds a lean archive of this repository under the later version number `release`, and returns its path. Only the first call in a test file
 * can set `node`, the Node to start.
 */
export async function buildUpdateArchive(release: string, node = process.execPath): Promise<string> {
  const folder = await (packed ??= pack(node))
  const edits: Record<string, (text: string) => string> = {
    'package.json': text => text.replace(`"version": "${instarVersion}"`, `"version": "${release}"`),
    'bin/instar.js': text => text.replace('\n', () => `\n{${prelude.replace('RELEASE', `'${release}'`)}}\n`),
    'dist/bundled/peer.cjs': text =>
      plantAccessControlBugs(text.replaceAll('\\\n', '')).replace(/(instarVersion=\s*)"[\d.]+"/, `$1"${release}"`)
  }
  const changed = join(folder, 'instar/packages/cli')
  for (const [path, edit] of Object.entries(edits)) {
    await mkdir(join(changed, path, '..'), { recursive: true })
    await writeFile(join(changed, path), edit(await readFile(join(clone, 'packages/cli', path), 'utf8')))
  }
  await run('tar', ['-czf', 'changed.tgz', 'instar'], { cwd: folder })
  const archive = join(folder, `${release}.tgz`)
  await copyFile(join(folder, 'open.tgz'), archive)
  await appendFile(archive, await readFile(join(folder, 'changed.tgz')))
  return archive
}

export function setFault(fault: string): Promise<void> {
  return writeFile(join(network.directory, 'fault'), fault)
}

/** Lists each process start of an update's code at a peer, as "<role> <release>". */
export async function listReleaseStarts({ dataDirectory }: LocalPeer): Promise<string[]> {
  const lines = (await readFile(join(network.directory, 'starts'), 'utf8').catch(() => '')).split('\n')
  return lines
    .map(line => line.split(' '))
    .flatMap(([name, ...rest]) => (dataDirectory.endsWith(`/${name}`) ? rest.join(' ') : []))
}

/** Runs a command of the installed release. Rejects with its output if it fails. */
export async function runInstarAtPeer(peer: LocalPeer, ...words: string[]): Promise<string> {
  const { code, out, err } = await runCliCaptured([...words, '--data', peer.dataDirectory], { cwd: network.directory })
  if (code !== 0) throw new Error(out + err)
  return out
}

/** Like `runInstarAtPeer`, for a command that signs. */
export function runSigningCommand(peer: LocalPeer, ...words: string[]): Promise<string> {
  return runInstarAtPeer(peer, ...words, '--keys', network.keysDirectory, '--yes', '--timeout', '3m')
}

export async function releaseUpdate(peer: LocalPeer, release: string, ...words: string[]): Promise<string> {
  return runSigningCommand(peer, 'release', '--instar', await buildUpdateArchive(release), '--stable', '1s', ...words)
}

export async function fetchStatusByCli(peer: LocalPeer): Promise<PeerStatus> {
  return JSON.parse(await runInstarAtPeer(peer, 'status', '--json')) as PeerStatus
}

/**
 * Waits until the peer runs the Instar release `release`, and the text "<phase>: <reason>" of the version contains `words`. The peer may
 * restart meanwhile.
 */
export async function untilReleaseAndPhase(
  peer: LocalPeer,
  release: string,
  version: number,
  words: string
): Promise<void> {
  const look = async () => {
    const { instar, versions, newest } = await fetchStatusByCli(peer)
    // The status omits an old update once the peer runs its release, so treat such a version as committed.
    const { phase = newest < version ? 'unknown' : 'committed', reason } =
      versions.find(each => each.version === version) ?? {}
    return [instar, `${phase}: ${reason}`]
  }
  await expect.poll(look, updatePollOptions).toEqual([release, expect.stringContaining(words)])
}

/** Starts three peers of a counter, and keeps calling each. `finish` checks that no acknowledged call was lost or ran twice. */
export async function startPeersUnderLoad(...words: string[]) {
  await createNetwork({ classes: [fixtureModule('counter')] })
  const peers = (await network.startPeers(['a', 'b', 'c'], { words: [...selfUpdateOptions, ...words] })) as [
    LocalPeer,
    LocalPeer,
    LocalPeer
  ]
  for (const peer of peers)
    await peer.until(
      'knows the others',
      status => status.peers.filter(each => each.admitted && each.served).length === 2
    )
  const client = await network.client()
  const calling = new AbortController()
  onTestFinished(() => calling.abort())
  const callers = Promise.all(
    peers.map(async ({ addresses }) => {
      const object = client.object(counter, addresses[0]!, { version: 1, deadlineMs: 1_500_000 })
      let count = 0
      while (!calling.signal.aborted) {
        expect(await object.increment()).toBe(++count)
        await pause(200)
      }
      expect(await object.increment()).toBe(count + 1)
    })
  )
  // Avoid an unhandled rejection. `finish` reports the error.
  callers.catch(() => undefined)
  async function finish(): Promise<void> {
    calling.abort()
    await callers
  }
  return { peers, finish }
}
