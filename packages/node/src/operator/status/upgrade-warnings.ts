import type { PeerState, StateMeta } from '@instar/core'

/**
 * Describes the risks of the next upgrade at this peer, one per entry.
 *
 * @param whyNotIsolated says why this machine cannot isolate a rehearsal, if it cannot
 */
export function upgradeWarnings(
  state: Readonly<PeerState>,
  traces: StateMeta['traces'],
  whyNotIsolated: () => string | undefined
): string[] {
  const warnings = [...state.versions.values()].flatMap(({ version, phase, rehearsal: { passed } }) =>
    passed?.skipped === undefined || (phase !== 'waiting' && phase !== 'trial')
      ? []
      : `The rehearsal of version ${version} skipped the program and its migration, because ${passed.skipped}.`
  )
  const program = state.host.plan?.object.program
  const obstacle =
    warnings.length > 0 || program === undefined || program.replicated === true ? undefined : whyNotIsolated()
  if (obstacle !== undefined)
    warnings.push(`Rehearsals at this peer skip the program and its migration, because ${obstacle}.`)
  return traces === undefined ? warnings : [...warnings, ...tracesWarning(state, traces)]
}

/** Warns from an exact rollback until a later attempt is committed. Some software then trusts the outdated files of its first attempt. */
function tracesWarning(
  { host, oldStates = [] }: Readonly<PeerState>,
  { from, to, added }: NonNullable<StateMeta['traces']>
): string[] {
  const rollback = host.plan?.rollback
  const target = rollback?.by === 'exact' ? rollback.object.version : rollback?.by === 'copy' ? rollback.to : undefined
  if (host.stateVersion !== to && target !== to) return []
  const paths = added.length === 0 ? '' : `, including the new ${added.join(', ')}`
  const canRestore = host.stateVersion === to && oldStates.some(each => each.version === to)
  const restore = canRestore ? `, or return to the snapshot with \`instar peer restore ${to}\`` : ''
  return [
    `The exact rollback from version ${from} left that version's changes in the data${paths}. A second attempt may reuse outdated files: check the software's notes on downgrades${restore}.`
  ]
}
