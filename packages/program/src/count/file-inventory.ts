// Starts the counter process (count-files.ts) on the files of a rehearsal's copy.

import { realpathSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import {
  formatDuration,
  invariant,
  messageOf,
  stripFullStop,
  type DataInventory,
  type DeclaredRows,
  type InventoryGap
} from '@instar/formats'
import { fileHelper } from '@instar/disk'
import {
  describeProcessExit,
  type OverlayLayers,
  type RunningCommand,
  type SandboxAccess,
  type SharedNamespaces
} from '@instar/sandbox'
import { enableFileHelper } from '../helper/file-helper.js'
import type { ProgramJob } from '../launch/environment.js'
import { awaitCommandExit } from '../launch/job.js'
import type { CounterRequest } from './count-files.js'
import { parseCounterOutputLine, toDataInventory, type CounterOutputLine } from './counter-output.js'

/** One copied folder whose files a rehearsal counts: the data folder, a volume, or an image's root. */
export interface CountedFolder {
  /** The prefix of this folder's paths in the inventory. */
  readonly name: string
  readonly folder: string
  /** The overlay's layers. Set if `folder` contains only the changes relative to a snapshot. */
  readonly overlay?: OverlayLayers | undefined
  /** If set, only these SQLite files are counted. Each path begins with a slash. */
  readonly only?: readonly string[]
}

type CounterJob = Pick<ProgramJob, 'launcher' | 'version' | 'signal'>

/** How long the counter may stay silent. It reports progress every second, so only a hang reaches this limit. */
const silenceMsMax = 300_000
const foldersMax = 500_000
const outputBytesMax = 128 * 1024 * 1024
const remedy = 'Check the disk and the free memory of this machine.'
const counterPath = '/instar/counter.mjs'

/**
 * Counts the rows in the SQLite files, and the files in the folders, of a copy on which no program runs. A failure is reported as a gap.
 * @throws only if the job's signal aborts
 */
export async function takeFileInventory(
  job: CounterJob,
  parts: readonly CountedFolder[],
  declared: readonly DeclaredRows[],
  silenceMs = silenceMsMax
): Promise<DataInventory> {
  if (parts.length === 0) return toDataInventory([], [])
  const [lines, silent] = [new Array<CounterOutputLine>(), new AbortController()]
  const watchdog = setTimeout(() => silent.abort(), silenceMs)
  let namespaces: SharedNamespaces | undefined
  let failure: Omit<InventoryGap, 'name'> | undefined
  try {
    namespaces = await mountOverlays(job, parts)
    // Create an empty `hosts` file, because every sandbox in these namespaces mounts it.
    namespaces?.write('hosts', '')
    const reach = toCounterAccess(parts, namespaces)
    // Use the source `exec`. The output of such a command appears in no log or error message, and even a launcher that mutes output does
    // not discard it.
    const command = { argv: [process.execPath, counterPath], env: {}, source: 'exec' } as const
    const counter = await job.launcher.start({ ...command, reach, version: job.version })
    const reading = sendRequestAndCollect(counter, toCounterRequest(parts, declared), line => {
      watchdog.refresh()
      if (line.kind !== 'progress') lines.push(line)
    })
    const exit = await awaitCommandExit(counter, AbortSignal.any([job.signal, silent.signal])).finally(() => reading)
    if ((await reading) > outputBytesMax)
      failure = { kind: 'inapplicable', cause: 'the data has too many tables and folders' }
    else if (exit.code !== 0)
      failure = { kind: 'undecided', cause: `the counting process failed (${describeProcessExit(exit)})`, remedy }
  } catch (thrown) {
    job.signal.throwIfAborted()
    const cause = silent.signal.aborted
      ? `the count has made no progress for ${formatDuration(silenceMs)}`
      : `the counting process failed (${stripFullStop(messageOf(thrown, 300))})`
    failure = { kind: 'undecided', cause, remedy }
  } finally {
    clearTimeout(watchdog)
    await namespaces?.close()
  }
  const names = parts.map(each => each.name)
  return toDataInventory(lines, names, failure)
}

/**
 * Opens Linux namespaces in which the overlay file systems are mounted. Returns undefined if the counter process needs neither an overlay
 * nor the containers' user namespace.
 */
async function mountOverlays(
  { launcher }: CounterJob,
  parts: readonly CountedFolder[]
): Promise<SharedNamespaces | undefined> {
  const roots = new Map(parts.flatMap(({ name, overlay }) => (overlay ? [[name, overlay] as const] : [])))
  const users = fileHelper && (await enableFileHelper())
  return roots.size > 0 || users ? launcher.openNamespaces({ roots, users, isVolatile: true }) : undefined
}

function toCounterAccess(parts: readonly CountedFolder[], namespaces: SharedNamespaces | undefined): SandboxAccess {
  const script = realpathSync(fileURLToPath(new URL('../../dist/bundled/counter-process.js', import.meta.url)))
  const plain = parts.flatMap(({ folder, overlay }, i) => (overlay ? [] : { from: folder, to: toPartPath(i) }))
  return {
    isRehearsal: true,
    readsAllOwners: true,
    namespaces,
    read: [{ from: script, to: counterPath }, ...plain],
    overlays: parts.flatMap(({ name, overlay }, i) => (overlay ? { name, path: toPartPath(i), isReadOnly: true } : []))
  }
}

function toCounterRequest(parts: readonly CountedFolder[], declared: readonly DeclaredRows[]): CounterRequest {
  return {
    folders: parts.flatMap(({ name, only }, i) => (only ? [] : { name, path: toPartPath(i) })),
    databases: parts.flatMap(({ name, only = [] }, i) =>
      only.map(path => ({ name: name + path, path: toPartPath(i) + path }))
    ),
    declared,
    foldersMax
  }
}

function toPartPath(index: number): string {
  return `/instar/parts/${index}`
}

/**
 * Sends the request to the counter, and passes on its results until the output ends. Returns the size of that output. Never rejects,
 * because the exit code reports any failure.
 */
function sendRequestAndCollect(
  counter: RunningCommand,
  request: CounterRequest,
  onLine: (line: CounterOutputLine) => void
): Promise<number> {
  const { stdin, stdout, stderr } = counter.streams
  invariant(stdin !== null && stdout !== null && stderr !== null, 'an exec has all three streams')
  const ignore = (): void => undefined
  let bytes = 0
  stdin.on('error', ignore).end(JSON.stringify(request))
  stderr.on('error', ignore).resume()
  stdout.on('data', (chunk: Buffer) => {
    bytes += chunk.length
    if (bytes <= outputBytesMax) return
    stdout.destroy()
    void counter.kill()
  })
  const reader = createInterface(stdout).on('error', ignore)
  reader.on('line', text => {
    const line = parseCounterOutputLine(text)
    if (line !== undefined) onLine(line)
  })
  return new Promise(resolve => stdout.once('close', () => resolve(bytes)))
}
