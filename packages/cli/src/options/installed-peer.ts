// Finds the peer that `--install` has installed as a systemd unit. The unit file is the only record of that peer, so a machine has at most
// one installed peer.

import { readFileSync, statSync } from 'node:fs'
import { maybeParseJson } from '@instar/formats'
import type { PeerOptions } from '@instar/node'
import { dataPaths } from '@instar/node/control'
import { drivers } from '../drivers.js'

export const systemdUnitName = 'instar.service'
export const systemdUnitFile = `/etc/systemd/system/${systemdUnitName}`
/** The first line of each unit that `--install` writes. */
export const systemdUnitHeader = '# Instar replaces this file. Make your changes with `systemctl edit instar`.'

/**
 * The file through which `--install` passes options to the next start of the systemd unit. The file is on an in-memory file system, because
 * the options can contain a secret invitation.
 */
export const systemdStartOptionsFile = '/run/instar-start.json'

/** The peer's start options that can be serialized as JSON, so that `--install` can pass them to the systemd unit. */
export type SystemdStartOptions = Omit<PeerOptions, 'onlineKeys'>

/** The facts about the installed peer that its systemd unit file contains. */
interface InstalledPeer {
  readonly data: string
  /** The arguments of `instar peer start` that the peer does not persist, and that the systemd unit therefore passes at each start. */
  readonly words: readonly string[]
  /** Whether `--install` wrote the unit file. False if the operator wrote the file, either by hand or from the text that Instar 0.2.0 printed. */
  readonly isOurs: boolean
}

/** Returns the peer that this machine's systemd unit runs, with the real path of its directory. Undefined if no peer is installed. */
export function findInstalledPeer(): InstalledPeer | undefined {
  const found = extractPeerFromSystemdUnit(readFileOrEmpty(systemdUnitFile))
  return found && { ...found, data: dataPaths(found.data).root }
}

/**
 * Extracts a peer's data directory and arguments from the text of a systemd unit. Undefined if `ExecStart` does not have the form that
 * Instar writes.
 */
export function extractPeerFromSystemdUnit(text: string): InstalledPeer | undefined {
  const [, line = ''] = /^ExecStart=.*? peer start (.*)$/m.exec(text) ?? []
  const words = (line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(word =>
    (word.startsWith('"') ? String(maybeParseJson(word)) : word).replaceAll(/([%$])\1/g, '$1')
  )
  const [flag, data] = words.splice(-2)
  return flag === '--data' && data !== undefined
    ? { data, words, isOurs: text.startsWith(systemdUnitHeader) }
    : undefined
}

/** Whether the peer in this directory was installed as a systemd unit by `--install`. */
export function isInstalledPeerDirectory(directory: string): boolean {
  const installed = findInstalledPeer()
  return installed?.isOurs === true && installed.data === dataPaths(directory).root
}

/** Whether this process runs inside the peer's systemd unit. */
export function isRunningInSystemdUnit(): boolean {
  return readFileOrEmpty('/proc/self/cgroup').split(/[/\n]/).includes(systemdUnitName)
}

/** Returns the options that `--install` has written to `systemdStartOptionsFile` for this start of the systemd unit. */
export function loadSystemdStartOptions(dataDirectory: string): Partial<SystemdStartOptions> {
  const left = maybeParseJson(isRunningInSystemdUnit() ? readFileOrEmpty(systemdStartOptionsFile) : '') as
    | SystemdStartOptions
    | undefined
  return left?.dataDirectory === dataDirectory ? left : {}
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    // Treat any error as an empty file. Most machines lack these files, and a user who may not read them cannot use the installed peer anyway.
    return ''
  }
}

/** Runs `work`, which accesses a peer's files. If the peer is installed and this process is root, `work` runs with the rights of the peer's user. */
export function runAsPeerUser<T>(directory: string, work: () => Promise<T>): Promise<T> {
  return isInstalledPeerDirectory(directory) ? runAsDirectoryOwner(directory, work) : work()
}

/**
 * If this process is root, runs `work` as the owner of the directory. This has two reasons: the owner could not open files that root
 * creates, and the owner could use symbolic links to redirect root's file access (a symlink attack).
 *
 * The effective user of the whole process changes, so nothing else may run meanwhile. `work` must not start a shell, because the shell
 * would become root again.
 */
export async function runAsDirectoryOwner<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = process.geteuid?.() === 0 ? statSync(directory, { throwIfNoEntry: false }) : undefined
  if (owner === undefined || owner.uid === 0) return work()
  // Load the drivers and the native modules before giving up root's rights. The directory's owner may be unable to read this installation of Instar, for
  // example if it was unpacked in root's home folder.
  await Promise.all([import('@instar/node/backup'), ...drivers.map(each => each.load())])
  const { preloadXattrAddon } = await import('@instar/program/internal')
  preloadXattrAddon()
  const [gid = 0, groups = []] = [process.getegid?.(), process.getgroups?.()]
  process.setgroups?.([owner.gid])
  process.setegid?.(owner.gid)
  process.seteuid?.(owner.uid)
  try {
    return await work()
  } finally {
    process.seteuid?.(0)
    process.setegid?.(gid)
    process.setgroups?.(groups)
  }
}
