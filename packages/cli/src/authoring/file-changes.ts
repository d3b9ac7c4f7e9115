// Shows signers which files of a program a version adds, changes and removes. The list is computed from the bundles' manifests. The signed
// descriptors contain the hashes of these manifests, so the author of a proposal cannot hide a file.

import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  classesAtVersion,
  findBundleInEarlierRelease,
  formatCount,
  ignoreMissingFile,
  listProcessBundles,
  parseBundleManifest,
  sourceVersionOf,
  type BundleManifest,
  type Descriptor,
  type VersionLog
} from '@instar/formats'
import { bundleFolderOf } from '@instar/node/control'
import type { Proposal } from '@instar/signer/internal'
import { maybeFetchBundle } from '../control/bundle-copies.js'
import { withControlClient } from '../control/connect.js'
import type { CommandOutput, Io } from '../io.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { fetchTrustAllowingNoVersions } from '../trust/fetch-trust.js'

const changeKinds = ['added', 'changed', 'removed'] as const

/** The sorted paths in which two bundles differ. The path of an empty folder ends with a slash. */
type ChangedPaths = Readonly<Record<(typeof changeKinds)[number], readonly string[]>>

/** What a version changes in the files of one program on one platform. */
export interface ProgramFileChanges extends Partial<ChangedPaths> {
  readonly className: string
  /** The name of the process whose files are compared. Absent if the program has only one process. */
  readonly process?: string
  readonly platform: string
  /**
   * The earlier version whose files are the baseline of the comparison. Absent if there is no baseline, in which case all files are listed
   * as added.
   */
  readonly since?: number | undefined
  readonly warning?: string | undefined
}

/** Compares the contents, executable bits, links and empty folders of two bundles. */
export function diffManifests(old: BundleManifest | undefined, next: BundleManifest): ChangedPaths {
  const [before, after] = [
    old === undefined ? new Map<string, string>() : fingerprintPaths(old),
    fingerprintPaths(next)
  ]
  const paths = [...after.keys()].sort()
  return {
    added: paths.filter(path => !before.has(path)),
    changed: paths.filter(path => before.has(path) && before.get(path) !== after.get(path)),
    removed: [...before.keys()].filter(path => !after.has(path)).sort()
  }
}

function fingerprintPaths({ files, links = [], folders = [] }: BundleManifest): ReadonlyMap<string, string> {
  return new Map<string, string>([
    ...files.map(
      ({ path, sha256, executable }) => [path, `${executable === true ? 'executable' : 'file'} ${sha256}`] as const
    ),
    ...links.map(({ path, target }) => [path, `link ${target}`] as const),
    ...folders.map(path => [`${path}/`, 'folder'] as const)
  ])
}

/** Compares the programs of a new version with those that they replace. The local peer supplies the manifests of published versions. */
export async function computeProgramFileChanges(
  {
    descriptor: { version, classes },
    log,
    programFiles,
    liveVersions = []
  }: {
    readonly descriptor: Descriptor
    readonly log: VersionLog
    /**
     * The versions that reachable peers currently run. A peer that is several versions behind will receive all changes since its own
     * version, so the result lists those changes too.
     */
    readonly liveVersions?: readonly number[]
    readonly programFiles: ReadonlyArray<{ readonly bundle: string; readonly manifest: BundleManifest | undefined }>
  },
  options: PeerCommandOptions,
  io: Io
): Promise<ProgramFileChanges[]> {
  const published = log.slice(0, version - 1).flatMap(each => programBundlesOf(each.descriptor))
  const find = async (id: string): Promise<BundleManifest | undefined> =>
    programFiles.find(each => each.bundle === id)?.manifest ??
    (published.includes(id) ? await fetchPublishedManifest(id, options, io) : undefined)
  const all: ProgramFileChanges[] = []
  const lowest = Math.min(...classes.map(each => sourceVersionOf(each, version)))
  const compared = classes.flatMap(upgrade => {
    const start = sourceVersionOf(upgrade, version)
    const filesAt = (at: number) =>
      JSON.stringify(listProcessBundles(classesAtVersion(log, at).get(upgrade.oldClass ?? '')?.program))
    const behind = [...new Set(liveVersions)].filter(
      at => at < start && start === lowest && filesAt(at) !== filesAt(start)
    )
    return [start, ...behind].map(at => ({ upgrade, start: at }))
  })
  for (const { upgrade, start } of compared) {
    const before = start > log.length ? undefined : classesAtVersion(log, start).get(upgrade.oldClass ?? '')?.program
    for (const files of listProcessBundles(upgrade.program)) {
      const { bundle: id, ...place } = files
      const of = { className: upgrade.newClass, ...place }
      const next = await find(id)
      if (next === undefined) {
        all.push({
          ...of,
          warning: 'NOT shown, because their bundle is not here. Ask for the whole folder of the proposal.'
        })
        continue
      }
      const base = before && findBundleInEarlierRelease(before, files)
      const old = base === undefined ? undefined : await find(base)
      const isLost = base !== undefined && old === undefined
      const warning = isLost ? `NOT compared, because no connected peer has the files of version ${start}.` : undefined
      all.push({ ...of, since: old && start, warning, ...diffManifests(old, next) })
    }
  }
  return all
}

/** Like {@link computeProgramFileChanges}, but reads the new bundles from the folder of a proposal. @param path the file of the proposal */
export async function computeProgramFileChangesFromProposal(
  proposal: Proposal,
  path: string,
  options: PeerCommandOptions,
  io: Io
): Promise<ProgramFileChanges[]> {
  if (proposal.kind !== 'upgrade') return []
  const { descriptor } = proposal.change
  const programFiles = []
  for (const bundle of programBundlesOf(descriptor))
    programFiles.push({
      bundle,
      manifest: await findManifestWithExpectedId(join(dirname(path), 'bundles', bundle), bundle)
    })
  if (programFiles.length === 0) return []
  const { log } = await withControlClient(options, io, client => fetchTrustAllowingNoVersions(client, io.now()))
  return computeProgramFileChanges({ descriptor, log, programFiles }, options, io)
}

function programBundlesOf({ classes }: Descriptor): string[] {
  return classes.flatMap(({ program }) => listProcessBundles(program).map(each => each.bundle))
}

async function fetchPublishedManifest(
  id: string,
  options: PeerCommandOptions,
  io: Io
): Promise<BundleManifest | undefined> {
  const folder = bundleFolderOf(resolveDataDirectory(options, io), id)
  let bytes = await loadManifestBytes(folder, id)
  if (bytes === undefined) {
    await withControlClient(options, io, client => maybeFetchBundle(client, id, options.timeout, io), 'endless')
    bytes = await loadManifestBytes(folder, id)
  }
  // The cast is safe: the peer has validated these bytes, and a signed version contains their hash.
  return bytes && (JSON.parse(bytes.toString()) as BundleManifest)
}

async function loadManifestBytes(folder: string, id: string): Promise<Buffer | undefined> {
  const bytes = await readFile(join(folder, 'manifest.json')).catch(ignoreMissingFile)
  return bytes !== undefined && hash('sha256', bytes) === id ? bytes : undefined
}

/** Reads the manifest in the folder of a bundle. Returns undefined if it is missing or invalid, or if its hash is not `id`. */
export async function findManifestWithExpectedId(folder: string, id: string): Promise<BundleManifest | undefined> {
  const bytes = await loadManifestBytes(folder, id)
  const parsed = bytes && parseBundleManifest(bytes)
  return parsed?.verdict === 'accept' ? parsed.value : undefined
}

/** Formats the changed files as lines of text, and summarises them by folder if there are many. */
export function formatProgramFileChanges(
  all: readonly ProgramFileChanges[],
  output: Pick<CommandOutput, 'style'>
): string[] {
  return all.flatMap(changes => {
    const { className, process = className, platform, since, warning } = changes
    const name = `Files of ${process}${platform === 'any' ? '' : ` for ${platform}`}${since === undefined ? '' : ` since version ${since}`}`
    const lists = changeKinds.map(kind => ({ kind, paths: changes[kind] ?? [] })).filter(each => each.paths.length > 0)
    const counts = lists.map(({ kind, paths }) => `${paths.length} ${kind}`).join(', ') || 'no change'
    const more = lists.some(each => each.paths.length > rowsMax) ? ' (--json lists all)' : ''
    return [
      warning === undefined ? `${name}: ${counts}${more}` : output.style('yellow', `${name}: ${warning}`),
      ...lists.flatMap(({ kind, paths }) => summarisePaths(paths).map(row => `  ${kind.padEnd(8)}${row}`))
    ]
  })
}

const rowsMax = 20

/** One row of the summary: either a single file, or a folder together with the changed paths inside it. */
type Row = readonly [name: string, paths: readonly string[]]

/**
 * Summarises paths as a short list of files and folders. The top level is always shown. Folders with the fewest changes are expanded first,
 * so that a stray file stands out beside a large new library.
 */
function summarisePaths(paths: readonly string[]): string[] {
  const top = listChildRows(['', paths])
  const loose = paths.filter(path => !path.includes('/'))
  const rows = new Set<Row>(loose.length > 2 * rowsMax ? top.filter(([name]) => name.endsWith('/')) : top)
  const summed = rows.size < top.length ? [`./ (${formatCount(loose.length, 'file')})`] : []
  const closed = [...rows]
  for (let row; (row = closed.sort((a, b) => b[1].length - a[1].length).pop()) !== undefined;) {
    if (row[1].length === 1) continue
    const below = listChildRows(row)
    if (below.length > 1 && rows.size + below.length > rowsMax + 1) continue
    rows.delete(row)
    for (const each of below) rows.add(each)
    closed.push(...below)
  }
  const formatRow = ([name, below]: Row): string =>
    below.length === 1 ? below.join('') : `${name} (${formatCount(below.length, 'file')})`
  return [...summed, ...[...rows].map(formatRow).sort()]
}

function listChildRows([folder, paths]: Row): Row[] {
  return [...Map.groupBy(paths, path => path.slice(0, path.indexOf('/', folder.length) + 1 || undefined))]
}
