// Compares the settings of two releases of a program. The plan shows the differences, because inherited settings are easy to overlook.

import { classesAtVersion, isSameJson, takesPartInRollOut, type ClassUpgrade, type Program } from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { listLiveServiceMembers } from '../roll-out/roll-out.js'
import type { ReleaseDraft } from './draft-upgrade.js'

/** The settings of a program that change at the live peers with version `from`, as the lines of a diff. */
export interface ProgramSettingChanges {
  readonly className: string
  readonly from: number
  readonly lines: readonly string[]
}

/** Compares the programs of a release with those that live peers run. Leaves out the versions whose settings are the same. */
export function listProgramSettingChanges(
  { descriptor, log }: ReleaseDraft,
  status: PeerStatus
): ProgramSettingChanges[] {
  const peers = listLiveServiceMembers(status).filter(
    each => each.running < descriptor.version && takesPartInRollOut(log, each, descriptor.version)
  )
  return [...new Map(peers.map(each => [`${each.running} ${each.class}`, each])).values()].flatMap(peer => {
    const upgrade = descriptor.classes.find(each => each.oldClass === peer.class)
    const lines = diffProgramSettings(classesAtVersion(log, peer.running).get(peer.class), upgrade)
    return upgrade === undefined || lines.length === 0 ? [] : { className: upgrade.newClass, from: peer.running, lines }
  })
}

function diffProgramSettings(old: ClassUpgrade | undefined, next: ClassUpgrade | undefined): string[] {
  const [before, after] = [flattenProgramSettings(old), flattenProgramSettings(next)]
  if (before === undefined || after === undefined) return []
  // A peer always uses the `settled` check of its running version, because the running code may not support the new check's path.
  const late = (key: string): string => (key === 'settled' ? ', from the next upgrade on' : '')
  return Object.keys({ ...before, ...after })
    .filter(key => !isSameJson(before[key], after[key]))
    .map(key => {
      const [from, to] = [before[key], after[key]].map(value =>
        value === undefined ? undefined : JSON.stringify(value)
      )
      if (from === undefined) return `+ setting ${key}: ${to}${late(key)}`
      return to === undefined
        ? `- setting ${key}: ${from}${late(key)}`
        : `~ setting ${key}: ${from} becomes ${to}${late(key)}`
    })
}

/** Returns the settings that a later release of a program inherits, by name. Undefined for a class. */
export function flattenProgramSettings(upgrade: ClassUpgrade | undefined): Record<string, unknown> | undefined {
  if (upgrade?.program === undefined) return undefined
  const { migrate: _migrate, reverse: _reverse, chosen: _chosen, processes = {}, ...main } = upgrade.program
  const ofProcesses = Object.entries(processes).flatMap(([name, process]) =>
    flattenProcessSettings(process, `processes.${name}.`)
  )
  return {
    ...Object.fromEntries([...flattenProcessSettings(main, ''), ...ofProcesses]),
    durability: upgrade.durability
  }
}

/** Flattens the settings of a process into name–value pairs. Each environment variable gets its own pair, because an image has many. */
function flattenProcessSettings(
  { files: _files, env = {}, image, ...others }: Pick<Program, 'env' | 'image'> & { readonly files?: unknown },
  prefix: string
): Array<[string, unknown]> {
  const named = (fields: object, prefix: string) =>
    Object.entries(fields).map(([key, value]): [string, unknown] => [prefix + key, value])
  return [...named(others, prefix), ...named(env, `${prefix}env.`), ...named(image ?? {}, `${prefix}image.`)]
}
