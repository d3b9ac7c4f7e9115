import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { bundleForPlatform } from '../../descriptor/program.js'
import type { HostPlan, ObjectPlan } from '../../host-plan/host-plan.js'
import { classAt } from '../../version-log/version-log.js'
import type { PeerConfig } from '../config.js'
import type { PeerState } from '../state.js'

/** Returns the code of a class upgrade for a host plan. A program that this peer must not or cannot run never gets into a plan. */
export function codeOf(
  { programs }: PeerConfig,
  { bundle, entry, program }: ClassUpgrade
): Pick<ObjectPlan, 'bundle' | 'entry' | 'program'> {
  const files = program && programs && bundleForPlatform(program, programs.platform)
  if (program === undefined || files === undefined) return { bundle, entry }
  const { files: _ofAllPlatforms, ...commands } = program
  return { bundle, entry, program: { ...commands, bundle: files } }
}

/** Returns the bundles that this peer needs to run a class upgrade: the module, and a program's files for this platform. */
export function bundlesToRun(config: PeerConfig, upgrade: ClassUpgrade): readonly string[] {
  const { program } = codeOf(config, upgrade)
  return program === undefined ? [upgrade.bundle] : [upgrade.bundle, program.bundle]
}

/** Says why this peer does not run the program of a class upgrade. Returns undefined if it does, or if the class is not a program. */
export function programRefusal({ programs }: PeerConfig, { program }: ClassUpgrade): string | undefined {
  if (program === undefined) return undefined
  if (programs === undefined)
    return 'it is a program, and this peer does not allow programs: start the peer with --allow-programs'
  if (bundleForPlatform(program, programs.platform) !== undefined) return undefined
  return `its program has files for ${Object.keys(program.files).join(', ')}, but this machine is ${programs.platform}: ask the authors for a version that supports it`
}

/** Says why this peer does not run one of the programs that a host plan needs. Returns undefined if it runs all of them. */
export function planRefusal({ config, log, lineage }: Readonly<PeerState>, plan: HostPlan): string | undefined {
  if (lineage === undefined) return undefined
  const { object, steps, reverse = [] } = plan
  for (const version of [object.version, ...steps.map(step => step.to), ...reverse.map(step => step.from)]) {
    const refusal = programRefusal(config, classAt(log, lineage, version).upgrade)
    if (refusal !== undefined) return `version ${version} cannot start, because ${refusal}`
  }
  return undefined
}
