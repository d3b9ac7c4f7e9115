// The files through which a peer and its launcher communicate. packages/cli/bin/launcher.sh describes them. Their format can never change,
// because the launcher belongs to the installed release, and no update replaces it.

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, isNewerThanThisInstar, maybeParseJson } from '@instar/formats'
import { dataPaths } from '@instar/disk'

/** A release of Instar that an update has delivered to this peer, as recorded in the launcher's files `current`, `previous` and `candidate`. */
export interface DeliveredInstarRelease {
  readonly bundle: string
  /**
   * The watchdog timeout in seconds. During the trial of this release, the launcher script kills the peer if it does not respond to a ping
   * within this time.
   */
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
 * The codes of start errors that are caused by the machine or its setup, and not by the release of Instar. After such an error, the
 * launcher script must not fall back to an earlier release. If the cause disappeared meanwhile, the earlier release would start, and the
 * newer one would wrongly look broken.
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
 * Removes the `starting` marker file after a start error that the operator must fix, such as a port in use. If the marker stayed, the
 * launcher script would conclude that this release of Instar cannot start.
 */
export async function clearStartMarkerOnEnvironmentError(dataDirectory: string, thrown: unknown): Promise<void> {
  if (!environmentErrorCodes.has(errorCodeOf(thrown))) return
  // Ignore a failure here, because the caller reports the start error, which is more important.
  await rm(join(dataPaths(dataDirectory).launcher, 'starting'), { force: true }).catch(() => undefined)
}

interface PeerStartSettings {
  readonly dataDirectory: string
  readonly settings?: readonly string[]
}

/**
 * Whether the operator has enabled automatic updates of Instar (`selfUpdate`). Ignores all other fields of `config.json`, because a later
 * release of Instar may have written them in a format that this release does not know.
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
 * Whether the launcher script must start a newer release of Instar, which an update has delivered, instead of this release. False if the
 * operator has disabled `selfUpdate`, or has manually installed a release that is at least as new.
 */
export async function shouldLaunchNewerInstar(start: PeerStartSettings): Promise<boolean> {
  const { candidate, currentRelease } = dataPaths(start.dataDirectory)
  const newest = (await loadDeliveredInstarRelease(candidate)) ?? (await loadDeliveredInstarRelease(currentRelease))
  // Check that the delivered release is for this platform, because the data directory may have been restored from a backup of another kind
  // of machine.
  return (
    newest?.platform === `${process.platform}-${process.arch}` &&
    isNewerThanThisInstar(newest.release) &&
    isSelfUpdateEnabled(start)
  )
}
