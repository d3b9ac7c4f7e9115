import type { PeerStatus } from '@instar/node/control'
import type { Output } from '../io.js'

/** Describes which restrictions the kernel enforces on external programs. */
export function programLimitsLines({ programLimits }: PeerStatus, output: Output): readonly string[] {
  if (programLimits === undefined) return []
  const { memoryMiB, cpus, noNewPrivileges } = programLimits
  const shown = (words: string, { enforced, reason = '' }: typeof noNewPrivileges): string =>
    enforced ? words : output.style('red', `${words} NOT enforced (${reason})`)
  const parts = [
    memoryMiB === undefined ? 'no memory limit' : shown(`memory limit ${memoryMiB.max} MiB`, memoryMiB),
    cpus === undefined ? 'no processor limit' : shown(`processor limit ${cpus.max}`, cpus),
    shown('no new privileges', noNewPrivileges)
  ]
  return [`programs ${parts.join(', ')}`]
}
