// Manages the system user of an installed peer, and the subordinate user and group ids for its containers.

import { readdirSync, statSync } from 'node:fs'
import { InstarError } from '@instar/formats'
import { hasShiftedOwnerIds } from '@instar/program/internal'
import { buildAddSubordinateIdsCommand, currentUser, findUidAndGidMaps } from '@instar/sandbox'
import { quote } from 'shlex'
import { findSystemUser, runSystemTool } from './machine.js'

/** The user that `--install` creates. */
export const defaultPeerUser = 'instar'
/** Matches system folders such as /etc and /var/lib, whose owner the installer must never change. */
export const systemFolderPattern =
  /^\/(|boot|dev|etc|home|opt|proc|root|run|srv|sys|tmp|usr(\/[^/]+)?|var(\/(cache|lib|lib\/docker|log|spool))?)$/

/** Creates a user that cannot log in. */
export function createSystemUser(name: string, home: string): Promise<string> {
  const options = ['--system', '--user-group', '--no-create-home', '--shell', '/usr/sbin/nologin']
  return runSystemTool('useradd', ...options, '--home-dir', home, name)
}

/** Returns the user id map and the group id map for a user's containers. Undefined if the user or the subordinate ids do not exist. */
export async function findUserIdMaps(username: string): Promise<ReturnType<typeof findUidAndGidMaps>> {
  if ((await findSystemUser(username)) === undefined) return undefined
  const [name = '', , uid, gid] = (await runSystemTool('getent', 'passwd', username)).split(':')
  return findUidAndGidMaps({ username: name, uid: Number(uid), gid: Number(gid) })
}

/** Gives unused subordinate ids to a user. It needs root. */
export async function allocateSubordinateIds(username: string): Promise<void> {
  // Create both files first, because `usermod` refuses to create them.
  await runSystemTool('sh', '-c', 'umask 022; touch /etc/subuid /etc/subgid')
  await runSystemTool('env', ...buildAddSubordinateIdsCommand(username))
}

/**
 * Throws if a folder's files still have the owner ids that Docker's containers used. The peer's containers use different user and group
 * ids.
 * @throws InstarError BadInput with the command that converts the ids
 */
export function assertNoDockerOwnerIds(folders: readonly string[], installs: boolean): void {
  const { username, uid } = currentUser()
  const isForeign = (path: string): boolean =>
    installs ? readdirSync(path).length > 0 : uid !== 0 && statSync(path).uid !== uid
  const unshifted = folders.filter(each => !hasShiftedOwnerIds(each))
  if (!unshifted.some(isForeign)) return
  throw new InstarError(
    'BadInput',
    `The peer's containers have other ids than Docker's: stop the old containers, run \`sudo instar service shift-ids in ${installs ? defaultPeerUser : username} ${unshifted.map(quote).join(' ')}\`, and repeat this command.`
  )
}
