// Finds the peer that `--install` has given to systemd. Its unit is the only record of it, so a machine has at most one such peer.

import { readFileSync, statSync } from 'node:fs'
import { maybeParseJson } from '@instar/core'
import type { PeerOptions } from '@instar/node'
import { dataPaths } from '@instar/node/control'

export const unitName = 'instar.service'
export const unitFile = `/etc/systemd/system/${unitName}`
/** The first line of each unit that `--install` writes. */
export const unitHead = '# Instar replaces this file. Make your changes with `systemctl edit instar`.'

/** `--install` leaves the options of one start in this file, which is in memory. They can contain an invitation. */
export const startFile = '/run/instar-start.json'

/** The options of a start that fit into JSON. */
export type StartOptions = Omit<PeerOptions, 'onlineKeys'>

/** What a unit says about its peer. */
interface InstalledPeer {
  readonly data: string
  /** The options of `instar peer start` that the peer does not remember. */
  readonly words: readonly string[]
  /** False for a unit that the operator has written, or has printed with Instar 0.2.0. */
  readonly isOurs: boolean
}

/** Returns the peer of this machine's unit, if there is one. */
export function findInstalledPeer(): InstalledPeer | undefined {
  return peerOfUnit(textOf(unitFile))
}

/** Returns the peer that a unit starts. Undefined if its command line has another form than Instar gives it. */
export function peerOfUnit(text: string): InstalledPeer | undefined {
  const [, line = ''] = /^ExecStart=.*? peer start (.*)$/m.exec(text) ?? []
  const words = (line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(word =>
    (word.startsWith('"') ? String(maybeParseJson(word)) : word).replaceAll(/([%$])\1/g, '$1')
  )
  const [flag, data] = words.splice(-2)
  return flag === '--data' && data !== undefined ? { data, words, isOurs: text.startsWith(unitHead) } : undefined
}

/** Whether `--install` has given the peer in this directory to systemd. */
export function isInstalled(directory: string): boolean {
  const installed = findInstalledPeer()
  return installed?.isOurs === true && installed.data === dataPaths(directory).root
}

/** Whether this process belongs to the unit. */
export function isInUnit(): boolean {
  return textOf('/proc/self/cgroup').split(/[/\n]/).includes(unitName)
}

/** Returns the options that `--install` has left for this start of the unit. */
export function optionsLeftForUnit(dataDirectory: string): Partial<StartOptions> {
  const left = maybeParseJson(isInUnit() ? textOf(startFile) : '') as StartOptions | undefined
  return left?.dataDirectory === dataDirectory ? left : {}
}

function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    // Most machines lack these files. A user who may not read them cannot use the installed peer either.
    return ''
  }
}

/** Runs work on the files of a peer. For the installed peer, root does that with the rights of the peer's user. */
export function asPeerUser<T>(directory: string, work: () => Promise<T>): Promise<T> {
  return isInstalled(directory) ? asOwnerOf(directory, work) : work()
}

/**
 * Gives up the rights of root until `work` ends. The owner could not open files that root creates, and could lead root astray with links.
 * The whole process changes its user, so nothing else may run meanwhile. `work` must start no shell, which would become root again.
 */
export async function asOwnerOf<T>(directory: string, work: () => Promise<T>): Promise<T> {
  const owner = process.geteuid?.() === 0 ? statSync(directory, { throwIfNoEntry: false }) : undefined
  if (owner === undefined || owner.uid === 0) return work()
  // The owner may be unable to read this installation, such as an archive in root's home.
  const { loadNativeCode } = await import('@instar/node/backup')
  loadNativeCode()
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
