import { stableChannel } from './channel-name.js'

/** The fields of a descriptor that determine from which versions a peer can upgrade to it. */
interface WithSourceVersions {
  readonly version: number
  readonly channels?: Readonly<Record<string, number>> | undefined
  readonly includes?: readonly number[] | undefined
  readonly supersedes: readonly number[]
  readonly withoutUpgradeFrom?: readonly number[] | undefined
  readonly classes: ReadonlyArray<{
    readonly from?: number | undefined
    readonly oldClass?: string | undefined
    readonly newClass: string
    readonly compatible?: boolean
  }>
}

/** Returns the source version of a class upgrade to `version`: the version from which that upgrade starts. */
export function sourceVersionOf({ from }: { readonly from?: number | undefined }, version: number): number {
  return from ?? version - 1
}

/** Returns the channels to which a version of the service is released. */
export function channelsOf({ channels }: Pick<WithSourceVersions, 'channels'>): readonly string[] {
  return channels === undefined ? [stableChannel] : Object.keys(channels).sort()
}

/**
 * Returns the predecessor of this version in `channel`. If this version is not released to `channel`, falls back to the stable channel. If
 * it is not released to the stable channel either, returns the lowest predecessor in any channel.
 */
export function previousVersionInChannel(
  { version, channels, supersedes }: Omit<WithSourceVersions, 'classes'>,
  channel = stableChannel
): number {
  if (channels === undefined) return version - 1 - supersedes.length
  const own = [channel, stableChannel].find(each => Object.hasOwn(channels, each))
  return (own === undefined ? undefined : channels[own]) ?? Math.min(...Object.values(channels))
}

/**
 * Returns the versions that this version is based on, like the parents of a merge commit: its predecessor in each channel, and the versions
 * in `includes`.
 */
export function listParentVersions(descriptor: Omit<WithSourceVersions, 'classes'>): readonly number[] {
  const bases = channelsOf(descriptor).map(channel => previousVersionInChannel(descriptor, channel))
  return [...new Set([...bases, ...(descriptor.includes ?? [])])]
}

/**
 * Returns the versions from which peers can upgrade directly to this version, in descending order (§4). Usually there is only one. There
 * are several if this version replaces bad versions, or if it also offers upgrades to peers from other release channels.
 */
export function sourceVersionsOf(descriptor: WithSourceVersions): readonly number[] {
  const { version, channels, supersedes, classes } = descriptor
  const further = channels === undefined ? [] : classes.map(each => sourceVersionOf(each, version))
  return [...new Set([...listParentVersions(descriptor), ...supersedes, ...further])].sort((a, b) => b - a)
}

/**
 * Validates the channel fields of a descriptor. Only a release for the stable channel may change a contract. Otherwise two channels could
 * develop conflicting contracts (§4).
 */
export function validateChannels(descriptor: WithSourceVersions): string | undefined {
  const { version, channels, includes, classes } = descriptor
  if (channels === undefined) return includes && '`includes` needs `channels`'
  if (classes.length === 0) return 'an update of Instar is for all channels, and names none'
  if (sourceVersionsOf(descriptor).some(each => each >= version)) return 'it must start from earlier versions'
  const changed = classes.find(({ newClass }) => !classes.some(each => each.newClass === newClass && each.compatible))
  return changed === undefined || Object.hasOwn(channels, stableChannel)
    ? undefined
    : `it brings a new contract of ${changed.newClass}, which only a release for the channel ${stableChannel} may do`
}

/**
 * Checks that each class has exactly one upgrade from each possible starting version (§4). If the class did not exist at a starting
 * version, that upgrade has no `oldClass`. The starting versions in `withoutUpgradeFrom` need no upgrade.
 */
export function validateSourceVersions(descriptor: WithSourceVersions): string | undefined {
  const { version, channels, supersedes, withoutUpgradeFrom = [], classes } = descriptor
  if (withoutUpgradeFrom.some(each => !supersedes.includes(each)))
    return '`withoutUpgradeFrom` may list only superseded versions'
  const sourceVersions = sourceVersionsOf(descriptor)
  if (classes.some(each => each.from === version - 1))
    return `a class upgrade from version ${version - 1} must not contain \`from\`: that is the default`
  for (const sourceVersion of sourceVersions) {
    const here = classes.filter(each => sourceVersionOf(each, version) === sourceVersion)
    const names = here.map(each => each.newClass)
    const olds = here.flatMap(each => each.oldClass ?? [])
    const from = sourceVersions.length === 1 ? '' : ` from version ${sourceVersion}`
    if (new Set(names).size !== names.length) return `two class upgrades lead${from} to the same class`
    if (new Set(olds).size !== olds.length) return `two class upgrades start${from} from the same class`
  }
  for (const { newClass } of classes) {
    const missing = sourceVersions.find(
      sourceVersion =>
        !withoutUpgradeFrom.includes(sourceVersion) &&
        !classes.some(each => each.newClass === newClass && sourceVersionOf(each, version) === sourceVersion)
    )
    if (missing !== undefined)
      return `${channels === undefined ? `it supersedes version ${version - sourceVersions.length + 1}, and ` : ''}the class ${newClass} cannot be reached from version ${missing}`
  }
  const stray = classes.find(each => !sourceVersions.includes(sourceVersionOf(each, version)))
  return stray === undefined
    ? undefined
    : `a class upgrade to ${stray.newClass} starts from version ${sourceVersionOf(stray, version)}, which is not a source version of this version`
}
