// All containers of a peer share one user namespace. As under rootless Docker and Podman, root in a container maps to the peer's user, and
// all other ids map to that user's subordinate ids. If the peer runs as root, each id maps to the same id on the machine.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { userInfo } from 'node:os'
import { promisify } from 'node:util'
import { messageOf } from '@instar/formats'
import { maskInheritedFileDescriptors } from './confinement/file-descriptors.js'
import { findExecutable, systemPath } from './executables.js'
import {
  containerIdMax,
  formatIdMap,
  toIdMaps,
  toUsermodCommand,
  type IdMap,
  type LinuxUser,
  type SubordinateIdFiles
} from './id-maps.js'
import { readProc } from './process-table.js'
import { assertSpawned } from './service-process.js'

/**
 * The path of a user namespace that the peer's systemd unit creates before the peer starts. The peer cannot create the namespace itself,
 * because the unit's `NoNewPrivileges` setting blocks `newuidmap`.
 */
export const preparedUserNamespacePath = '/run/instar-users'

const packageByTool = { bwrap: 'bubblewrap', crun: 'crun', ip: 'iproute2', pasta: 'passt', newuidmap: 'uidmap' }
const env = { PATH: systemPath() }
let entering: Promise<string[]> | undefined

/** Lists the Debian packages that containers need and this machine lacks. */
export function listMissingContainerPackages(): string[] {
  const missing = Object.entries(packageByTool).filter(([tool]) => findExecutable(tool, env.PATH) === undefined)
  return missing.map(([, name]) => name)
}

/** Returns a user's uid map and gid map, from this machine's subordinate ids. Undefined if the user has too few of them. */
export function findUidAndGidMaps(user: LinuxUser): readonly [IdMap, IdMap] | undefined {
  return toIdMaps(user, loadSubordinateIdFiles())
}

/** Whether a user id is one of the current user's subordinate ids, and so belongs to a non-root user of a container. */
export function isSubordinateId(uid: number): boolean {
  const first = findUidAndGidMaps(currentUser())?.[0].first ?? Infinity
  return uid >= first && uid < first + containerIdMax
}

/** Returns the command with which root gives unused subordinate ids of this machine to a user. */
export function buildAddSubordinateIdsCommand(username: string): string[] {
  return toUsermodCommand(username, loadSubordinateIdFiles())
}

/**
 * Returns a command prefix that runs a command as root in the containers' user namespace. The first call creates the namespace, which lasts
 * as long as this process.
 * @throws Error with advice for the operator if this machine is not set up for containers
 */
export function prepareUserNamespaceCommandPrefix(): Promise<string[]> {
  return (entering ??= openNamespace().catch((thrown: unknown) => {
    entering = undefined
    throw thrown
  }))
}

async function openNamespace(): Promise<string[]> {
  const user = currentUser()
  const maps = findUidAndGidMaps(user)
  // If root runs an Instar command on behalf of the peer's user, this process has changed only its effective user and group ids. So use
  // `setpriv` to set the real ids too.
  const asUser =
    process.getuid?.() === user.uid ? [] : ['setpriv', `--reuid=${user.uid}`, `--regid=${user.gid}`, '--keep-groups']
  const entry = (path: string): string[] => [...asUser, 'nsenter', `--user=${path}`, '--preserve-credentials', '--']
  const run = (args: readonly string[]) => promisify(execFile)('env', args, { env, cwd: '/' })
  const missing = listMissingContainerPackages()
  const remedies = [
    ...(missing.length > 0 ? [`sudo apt install ${missing.join(' ')}`] : []),
    ...(user.uid === 0 || maps ? [] : [`sudo ${buildAddSubordinateIdsCommand(user.username).join(' ')}`])
  ]
  // Test whether this user can enter the user namespace that the systemd unit has prepared. Only the namespace's owner can enter it.
  const isPrepared =
    user.uid !== 0 && (await run([...entry(preparedUserNamespacePath), 'true']).then(Boolean, () => false))
  if (user.uid !== 0 && !isPrepared && /^NoNewPrivs:\s+1$/m.test(readProc('self/status')))
    throw new Error(
      'its unit prepares no subordinate ids: run `sudo instar peer start --install` with Instar 0.4.0 or newer'
    )
  if (remedies.length > 0)
    throw new Error(`this machine is not set up for containers: run \`${remedies.join(' && ')}\``)
  if (isPrepared) return entry(preparedUserNamespacePath)
  const args = [...asUser, 'unshare', '--user', 'sh', '-c', 'trap "" INT TERM; echo; read -r _']
  const holder = assertSpawned(
    spawn('env', args, {
      env,
      cwd: '/',
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore', ...maskInheritedFileDescriptors(3)]
    })
  )
  try {
    await once(holder.stdout as Socket, 'readable')
    for (const [i, kind] of ['uid', 'gid'].entries()) {
      const map = user.uid === 0 ? undefined : maps?.[i]
      // Map one id fewer than the maximum. With all 2³² − 1 ids, crun would not notice that it runs in a user namespace.
      if (map === undefined) writeFileSync(`/proc/${holder.pid}/${kind}_map`, `0 0 ${2 ** 32 - 2}`)
      else await run([...asUser, `new${kind}map`, `${holder.pid}`, ...formatIdMap(map).join(' ').split(' ')])
    }
  } catch (cause) {
    holder.kill('SIGKILL')
    throw new Error(`the peer's user gets no user namespace (${messageOf(cause)}): allow such namespaces`, { cause })
  }
  holder.once('exit', () => (entering = undefined))
  for (const each of [holder, holder.stdin as Socket, holder.stdout as Socket]) each.unref()
  return entry(`/proc/${holder.pid}/ns/user`)
}

/** Returns the effective user of this process. */
export function currentUser(): LinuxUser {
  const [uid = 0, gid = 0] = [process.geteuid?.(), process.getegid?.()]
  try {
    return { username: userInfo().username, uid, gid }
  } catch {
    // The user has no entry in /etc/passwd.
    return { username: `${uid}`, uid, gid }
  }
}

function loadSubordinateIdFiles(): SubordinateIdFiles {
  const load = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8') : '')
  return [load('/etc/subuid'), load('/etc/subgid')]
}
