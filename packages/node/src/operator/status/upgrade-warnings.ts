import type { PeerState } from '@instar/core'
import { toDatabaseBinding, type StateMeta } from '@instar/formats'
import type { ConfigValues } from '@instar/simulator-runtime'

/** Returns a warning about the risks of running without a sandbox, with the remedy. The list is empty if the peer has a sandbox. */
export function listSandboxWarnings(whyNoSandbox: string | undefined): string[] {
  if (whyNoSandbox === undefined) return []
  return [
    `This peer has no sandbox, because ${whyNoSandbox}. Without one, the service can read and change all files of this user, including keys and its own release. Its processes can outlive it, and programs are not rehearsed.`
  ]
}

/** Returns one warning for each risk of the next upgrade at this peer. */
export function listUpgradeWarnings(state: Readonly<PeerState>, traces: StateMeta['traces']): string[] {
  const warnings = [...state.versions.values()].flatMap(({ version, phase, rehearsal: { passed } }) =>
    passed?.unrehearsed === undefined || (phase !== 'waiting' && phase !== 'trial')
      ? []
      : `The rehearsal of version ${version} skipped the program and its migration, because ${passed.unrehearsed.result}.`
  )
  return traces === undefined ? warnings : [...warnings, ...listRollbackTraceWarnings(state, traces)]
}

/** Returns a warning for each database that the operator has configured as shared, because no rollback or backup covers such a database. */
export function listSharedDatabaseWarnings(values: ConfigValues): string[] {
  return Object.keys(values)
    .filter(name => name.startsWith('database.') && toDatabaseBinding(values[name])?.isOwn === false)
    .map(
      name =>
        `The ${name.replace('.', ' ')} is shared, so no rollback or backup covers it. If a release migrates it and then fails, the old release may not start again.`
    )
}

/**
 * Warns that the data still contains changes by a version that was rolled back. That happens after a rollback in the mode `exact`, which
 * keeps the data instead of restoring a snapshot. When the upgrade is retried, some software reuses the outdated files of the first
 * attempt. The warning lasts until a later upgrade is committed.
 */
function listRollbackTraceWarnings(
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
