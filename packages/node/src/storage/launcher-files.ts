// The files through which a peer and its launcher talk. packages/cli/bin/launcher.sh describes them. Their format can never change,
// because the launcher belongs to the installed release.

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, isNewerInstar, maybeParseJson } from '@instar/core'
import { dataPaths } from '@instar/disk'

/** A delivered release, as the files `current`, `previous` and `candidate` name it. */
export interface Delivered {
  readonly bundle: string
  /** After how many seconds without a sign of life the launcher ends the trial. */
  readonly silenceSeconds: number
  readonly release: string
  readonly platform: string
  readonly version: number
  readonly previous: string
}

export function encodeDelivered({ bundle, silenceSeconds, release, platform, version, previous }: Delivered): string {
  return `${[bundle, silenceSeconds, release, platform, version, previous].join(' ')}\n`
}

/** Returns the release that a file names, or undefined if the file is missing. */
export async function deliveredIn(path: string): Promise<Delivered | undefined> {
  const [bundle = '', seconds, release = '', platform = '', version, previous] = (await textOf(path)).split(' ')
  if (previous === undefined) return undefined
  return { bundle, silenceSeconds: Number(seconds), release, platform, version: Number(version), previous }
}

/** Returns the content of a small file. It is empty if the file cannot be read, which the start of the peer then reports. */
export async function textOf(path: string): Promise<string> {
  return (await readFile(path, 'utf8').catch(() => '')).trim()
}

/** These errors say nothing about a release. An earlier one might start only because the cause has gone meanwhile. */
const operatorErrors: ReadonlySet<unknown> = new Set([
  'PortInUse',
  'SocketInUse',
  'DataDirectoryInUse',
  'DiskFull',
  'AccessDenied',
  'KeyNotFound',
  'KeyUnsafe',
  'KeyNotAuthorized',
  'KeyLocked'
])

/** Keeps the launcher from counting a failed start against the release, if the operator must mend the cause. */
export async function maybeExcuseStart(dataDirectory: string, thrown: unknown): Promise<void> {
  if (!operatorErrors.has(errorCodeOf(thrown))) return
  // The caller reports the error of the start, which matters more.
  await rm(join(dataPaths(dataDirectory).launcher, 'starting'), { force: true }).catch(() => undefined)
}

interface Start {
  readonly dataDirectory: string
  readonly settings?: readonly string[]
}

/** Whether a peer takes updates of Instar. Reads nothing else of `config.json`, which a later release may have written. */
export async function isOptedIn({ dataDirectory, settings = [] }: Start): Promise<boolean> {
  const setting = settings.findLast(each => each.startsWith('selfUpdate='))
  if (setting !== undefined) return setting === 'selfUpdate=true'
  const stored = maybeParseJson(await textOf(dataPaths(dataDirectory).config)) as { selfUpdate?: unknown } | undefined
  return stored?.selfUpdate === true
}

/** Whether a delivered release must run instead of this one. It must not if the operator has opted out, or has installed one as new. */
export async function needsLauncher(start: Start): Promise<boolean> {
  const { candidate, currentRelease } = dataPaths(start.dataDirectory)
  const newest = (await deliveredIn(candidate)) ?? (await deliveredIn(currentRelease))
  // A backup may come from another kind of machine.
  return newest?.platform === `${process.platform}-${process.arch}` && isNewerInstar(newest.release) && isOptedIn(start)
}
