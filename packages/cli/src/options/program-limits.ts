import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'

/** The resource limits for external programs. A limit is `false` if the operator removes it. */
export interface ProgramLimitOptions {
  readonly programMemory?: number | false
  readonly programCpus?: number | false
}

export function addProgramLimitOptions(command: Command): Command {
  return command
    .option(
      '--program-memory <size>',
      'memory limit for each external program and migration, such as 512M, 4G or none; the peer needs its own delegated cgroup (default: as before, or none)',
      toMiB
    )
    .option(
      '--program-cpus <number>',
      'how many processors each external program and migration may use, such as 0.5, 2 or none (no limit); the peer needs its own delegated cgroup (default: as before, or none)',
      toCpus
    )
}

function toMiB(text: string): number | false {
  if (text === 'none') return false
  const [, number, unit] = /^(\d{1,6}(?:\.\d+)?)([MG])(?:I?B)?$/.exec(text.toUpperCase()) ?? []
  const mebibytes = Math.round(Number(number) * (unit === 'G' ? 1024 : 1))
  if (mebibytes >= 1) return mebibytes
  throw new InvalidArgumentError('It must be a size such as 512M or 4G, or none.')
}

function toCpus(text: string): number | false {
  if (text === 'none') return false
  if (/^\d{1,4}(\.\d+)?$/.test(text) && Number(text) >= 0.01) return Number(text)
  throw new InvalidArgumentError('It must be a number of processors such as 0.5 or 2, at least 0.01, or none.')
}
