/** This release of Instar. A test compares it with every `package.json`. */
export const instarVersion: string = '0.5.0'

/**
 * Returns the first release of this release's series, such as `0.4.0` for `0.4.2`. Releases of one series have the same formats and
 * features, and differ only in bug fixes.
 */
export function toReleaseSeries(release: string): string {
  return `${release.split('.', 2).join('.')}.0`
}

/**
 * The oldest Instar that a newly built descriptor requires, unless it uses one of the `features`. Peers with an older Instar must keep
 * getting the service's releases. So raise this only if bundles need a newer host, and never above the previous series.
 */
export const defaultRuntimeRequirement = '>=0.3.0'

/** The host features that a bundle can require, and that older releases of Instar lack. A class upgrade lists them in `uses` (§16). */
export const hostCapabilities = [
  // The gateway serves the assets in the bundle.
  'assets',
  // The host supports the options of derived code: `inputs`, `startsEmpty` and `setsAside`.
  'derivation',
  // The host has `ctx.header`, `ctx.setHeader` and `ctx.redirect`, and refuses requests from web pages of other origins.
  'headers',
  // The host has `ctx.isShadow`.
  'isShadow',
  // The host has `ctx.randomBytes` and `ctx.randomUUID`.
  'randomBytes',
  // When a twin repeats a command of the other version, the host does not repeat its queued calls and timers.
  'repeatedEffects'
] as const

/** A host feature that a bundle requires. */
export type HostCapability = (typeof hostCapabilities)[number]

/** Whether a release comes after another one. False if either text is not a release. */
export function isLaterRelease(release: string, other: string): boolean {
  return satisfiesRuntime(`>=${other}`, release) && !satisfiesRuntime(`>=${release}`, other)
}

/**
 * Whether a release is more than one series (minor version) ahead of another. It then need not be compatible with the other release's data
 * or protocol.
 */
export function skipsReleaseSeries(release: string, other: string): boolean {
  const [major = 0, minor = 0] = other.split('.').map(Number)
  return (
    isLaterRelease(toReleaseSeries(release), `${major}.${minor + 1}.0`) &&
    toReleaseSeries(release) !== `${major + 1}.0.0`
  )
}

/** Whether a text names a later release of Instar than this one. */
export function isNewerInstar(release: string): boolean {
  return runtimeRequirementPattern.test(`>=${release}`) && !satisfiesRuntime(`>=${release}`, instarVersion)
}

/** Matches the minimum Instar release that a version requires, for example `>=0.3.0` (§16). */
export const runtimeRequirementPattern = /^>=(\d{1,5})\.(\d{1,5})\.(\d{1,5})$/

/** Whether a release of Instar meets a requirement such as `>=0.3.0`. Pre-release tags are ignored. */
export function satisfiesRuntime(runtime: string, instar: string): boolean {
  return isReleaseAtLeast(instar, runtimeRequirementPattern.exec(runtime)?.slice(1).map(Number))
}

/** Compares a release such as `22.12.0` with the numbers of the lowest allowed release. False if either is unknown. */
export function isReleaseAtLeast(release: string, needed: readonly number[] | undefined): boolean {
  const here = /^(\d+)\.(\d+)\.(\d+)/.exec(release)?.slice(1).map(Number)
  if (needed === undefined || here === undefined) return false
  for (const [i, part] of needed.entries()) {
    const ours = here[i] ?? 0
    if (ours !== part) return ours > part
  }
  return true
}
