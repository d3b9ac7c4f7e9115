/** This release of Instar. A test compares it with every `package.json`. */
export const instarVersion: string = '0.7.0'

/**
 * Returns the first release with the same minor version, such as `0.4.0` for `0.4.2`. Releases with the same minor version have the same
 * formats and features, and differ only in bug fixes.
 */
export function firstReleaseOfMinorVersion(release: string): string {
  return `${release.split('.', 2).join('.')}.0`
}

/**
 * The default value of a new descriptor's `runtime` field, which names the oldest release of Instar that can run the version. A descriptor
 * that uses one of the `descriptorFeatures` requires a newer release.
 *
 * Keep this default low, so that peers with an older Instar can still upgrade their service. Raise it only if bundles need a newer host
 * process, and never above the previous minor version of Instar.
 */
export const defaultRuntimeRequirement = '>=0.3.0'

/** The host features that a bundle can require, and that older releases of Instar lack. A class upgrade lists them in `uses` (§16). */
export const hostCapabilities = [
  // The peer's HTTP gateway serves the assets in the bundle.
  'assets',
  // The host has `ctx.collections`, and maintains their indexes.
  'collections',
  // The host supports the options `inputs`, `startsEmpty` and `setsAside`. Instar uses them in the code that it generates for a derived upgrade.
  'derivation',
  // The host has `ctx.header`, `ctx.setHeader` and `ctx.redirect`, and refuses requests from web pages of other origins (CSRF protection).
  'headers',
  // The host provides `ctx.isShadow`. It is true while one version's code repeats a command that another version has received, to keep its
  // own state up to date.
  'isShadow',
  // The host has `ctx.randomBytes` and `ctx.randomUUID`.
  'randomBytes',
  // `ctx.redirect` ends the method. An older host would run the code behind such a guard.
  'redirect',
  // In a twin upgrade, each version repeats the commands of the other version. With this capability, the host skips the side effects of the
  // repetition: it does not queue outgoing calls or change timers a second time.
  'repeatedEffects',
  // The host includes the revisions of types in a contract's fingerprint.
  'revisions'
] as const

/** A host feature that a bundle requires. */
export type HostCapability = (typeof hostCapabilities)[number]

/** Whether the version string `release`, such as `0.5.1`, is newer than `other`. Returns false if either string cannot be parsed. */
export function isLaterRelease(release: string, other: string): boolean {
  return satisfiesInstarRequirement(`>=${other}`, release) && !satisfiesInstarRequirement(`>=${release}`, other)
}

/**
 * Whether `release` is more than one series (minor version) ahead of `other`. Such a release need not be compatible with the data or the
 * protocol of `other`.
 */
export function isMoreThanOneMinorVersionAhead(release: string, other: string): boolean {
  const [major = 0, minor = 0] = other.split('.').map(Number)
  return (
    isLaterRelease(firstReleaseOfMinorVersion(release), `${major}.${minor + 1}.0`) &&
    firstReleaseOfMinorVersion(release) !== `${major + 1}.0.0`
  )
}

/** Whether `release` is a valid version string, such as `0.6.0`, that is newer than the running release of Instar. */
export function isNewerThanThisInstar(release: string): boolean {
  return runtimeRequirementPattern.test(`>=${release}`) && !satisfiesInstarRequirement(`>=${release}`, instarVersion)
}

/** Matches the minimum Instar release that a version requires, for example `>=0.3.0` (§16). */
export const runtimeRequirementPattern = /^>=(\d{1,5})\.(\d{1,5})\.(\d{1,5})$/

/** Whether a release of Instar meets a requirement such as `>=0.3.0`. Pre-release tags are ignored. */
export function satisfiesInstarRequirement(runtime: string, instar: string): boolean {
  return isReleaseAtLeast(instar, runtimeRequirementPattern.exec(runtime)?.slice(1).map(Number))
}

/**
 * Whether the version string `release`, such as `22.12.0`, is at least `needed`, such as `[22, 12]`. Returns false if `release` cannot be
 * parsed, or if `needed` is undefined.
 */
export function isReleaseAtLeast(release: string, needed: readonly number[] | undefined): boolean {
  const here = /^(\d+)\.(\d+)\.(\d+)/.exec(release)?.slice(1).map(Number)
  if (needed === undefined || here === undefined) return false
  for (const [i, part] of needed.entries()) {
    const ours = here[i] ?? 0
    if (ours !== part) return ours > part
  }
  return true
}
