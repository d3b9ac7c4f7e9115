// The files through which a peer and its launcher communicate. packages/cli/bin/launcher.sh describes them. Their format can never change,
// because the launcher belongs to the installed release, and no update replaces it.

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, isNewerInstar, maybeParseJson } from '@instar/core'
import { dataPaths } from '@instar/disk'

/** A release of Instar that an update has delivered to this peer, as recorded in the launcher's files `current`, `previous` and `candidate`. */
export interface DeliveredInstarRelease {
  readonly bundle: string
  /** The launcher kills a release on trial that has not responded to its ping for this many seconds. */
  readonly silenceSeconds: number
  readonly release: string
  readonly platform: string
  readonly version: number
  readonly previous: string
}

export function encodeDeliveredInstarRelease({
  bundle,
  silenceSeconds,
  release,
  platform,
  version,
  previous
}: DeliveredInstarRelease): string {
  return `${[bundle, silenceSeconds, release, platform, version, previous].join(' ')}\n`
}

/** Reads the release that one of the launcher's files records. Returns undefined if the file is missing. */
export async function loadDeliveredInstarRelease(path: string): Promise<DeliveredInstarRelease | undefined> {
  const [bundle = '', seconds, release = '', platform = '', version, previous] = (await loadTextOrEmpty(path)).split(
    ' '
  )
  if (previous === undefined) return undefined
  return { bundle, silenceSeconds: Number(seconds), release, platform, version: Number(version), previous }
}

/**
 * Returns the trimmed content of a small file, or an empty string if the file cannot be read. The peer reports an unreadable file later,
 * during its start.
 */
export async function loadTextOrEmpty(path: string): Promise<string> {
  return (await readFile(path, 'utf8').catch(() => '')).trim()
}

/**
 * The codes of start errors that are caused by the machine or its setup, and not by the release. The launcher must not fall back to an
 * earlier release after such an error. The earlier release might start only because the cause has disappeared meanwhile.
 */
const environmentErrorCodes: ReadonlySet<unknown> = new Set([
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

/**
 * Removes the launcher's `starting` file after an error that the operator must fix, such as a port in use. The launcher then does not blame
 * the release of Instar for the failed start.
 */
export async function maybeClearStartMarker(dataDirectory: string, thrown: unknown): Promise<void> {
  if (!environmentErrorCodes.has(errorCodeOf(thrown))) return
  // Ignore a failure here, because the caller reports the start error, which is more important.
  await rm(join(dataPaths(dataDirectory).launcher, 'starting'), { force: true }).catch(() => undefined)
}

interface PeerStartSettings {
  readonly dataDirectory: string
  readonly settings?: readonly string[]
}

/**
 * Whether the operator has enabled automatic updates of Instar (`selfUpdate`). Reads no other field of `config.json`, because a later
 * release may have written that file.
 */
export async function isSelfUpdateEnabled({ dataDirectory, settings = [] }: PeerStartSettings): Promise<boolean> {
  const setting = settings.findLast(each => each.startsWith('selfUpdate='))
  if (setting !== undefined) return setting === 'selfUpdate=true'
  const stored = maybeParseJson(await loadTextOrEmpty(dataPaths(dataDirectory).config)) as
    | { selfUpdate?: unknown }
    | undefined
  return stored?.selfUpdate === true
}

/**
 * Whether an update has delivered a newer release of Instar, which the launcher must run instead of this release. False if the operator has
 * disabled `selfUpdate`, or has installed a release that is at least as new.
 */
export async function needsLauncher(start: PeerStartSettings): Promise<boolean> {
  const { candidate, currentRelease } = dataPaths(start.dataDirectory)
  const newest = (await loadDeliveredInstarRelease(candidate)) ?? (await loadDeliveredInstarRelease(currentRelease))
  // Compare the platform, because the data directory may be a restored backup from another kind of machine.
  return (
    newest?.platform === `${process.platform}-${process.arch}` &&
    isNewerInstar(newest.release) &&
    isSelfUpdateEnabled(start)
  )
}
