// Finds the servers among the processes of a command, by their names.

import { readlink } from 'node:fs/promises'
import { findInodesOpenForWriting, findProcessEntry, listTcpListeners, readProc } from './process-table.js'

/** A server process and the addresses at which it listens. The paths and the user id are given as the process sees them inside its sandbox. */
export interface ServerProcess {
  readonly pid: number
  readonly name: string
  /** The path of the executable. Undefined if Linux does not let the peer read it. */
  readonly executable: string | undefined
  readonly uid: number | undefined
  readonly ports: readonly number[]
  /** The paths of the Unix sockets on which the process listens. */
  readonly sockets: readonly string[]
}

/**
 * Describes the processes that have one of these names, even if they do not listen yet. Worker processes (the children of a listening
 * server) are left out.
 */
export async function findServerProcesses(pids: readonly number[], names: readonly string[]): Promise<ServerProcess[]> {
  const found: ServerProcess[] = []
  for (const pid of pids) {
    const name = readProc(`${pid}/comm`).trimEnd()
    if (!names.includes(name)) continue
    const executable = await readlink(`/proc/${pid}/exe`).catch(() => undefined)
    found.push({ pid, name, executable, uid: findInnerUid(pid), ...(await listAddresses(pid)) })
  }
  const listening = found.filter(isServerListening).map(each => each.pid)
  return found.filter(({ pid }) => {
    const parent = findProcessEntry(pid)?.parent
    return parent !== undefined && !listening.includes(parent)
  })
}

/** Whether a server listens on a port or a socket. */
export function isServerListening({ ports, sockets }: ServerProcess): boolean {
  return ports.length + sockets.length > 0
}

/** Lists the ports and Unix sockets on which a process listens. If its open files cannot be read, lists all listeners of its network namespace. */
async function listAddresses(pid: number): Promise<Pick<ServerProcess, 'ports' | 'sockets'>> {
  const open = await findInodesOpenForWriting([pid])
  const isOwn = (inode: number): boolean => open?.has(inode) !== false
  // In /proc/net/unix, the flag 00010000 marks a listening socket.
  const sockets = readProc(`${pid}/net/unix`, 'utf8').matchAll(/ 00010000 \w+ \w+ +(\d+) (\/.*)/g)
  return {
    ports: [...new Set(listTcpListeners(pid).flatMap(({ inode, port }) => (isOwn(inode) ? port : [])))],
    sockets: [...sockets].flatMap(([, inode, path = '']) => (isOwn(Number(inode)) ? path : []))
  }
}

function findInnerUid(pid: number): number | undefined {
  const uid = Number(/^Uid:\t(\d+)/m.exec(readProc(`${pid}/status`))?.[1])
  for (const line of readProc(`${pid}/uid_map`).split('\n')) {
    const [inner = 0, outer = 0, count = 0] = line.trim().split(/ +/).map(Number)
    if (uid >= outer && uid < outer + count) return inner + uid - outer
  }
  return undefined
}
