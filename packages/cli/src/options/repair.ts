import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import { parseVersion } from './numbers.js'

/** A module or a program's folder for the peers that run one version, as in `--from 1=./from-one.ts`. */
interface NamedStart {
  readonly version: number
  readonly entry: string
}

/** Options of an upgrade that supersedes bad versions (§4). */
export interface RepairOptions {
  readonly supersedes?: number | 'none'
  readonly from?: readonly NamedStart[]
}

export function addRepairOptions(command: Command): Command {
  return command
    .option(
      '--supersedes <version>',
      'replace this bad version and all later versions, so that peers skip them; or "none" (default: the first version that has failed or is halted)',
      text => (text === 'none' ? text : parseVersion(text))
    )
    .option(
      '--from <version>=<module>',
      'use this module or folder for the peers that run <version>, whose state it must read or convert; may be repeated',
      collectStart
    )
}

function collectStart(text: string, before: readonly NamedStart[] = []): readonly NamedStart[] {
  return [...before, parseStart(text)]
}

function parseStart(text: string): NamedStart {
  const at = text.indexOf('=')
  if (at < 1 || at === text.length - 1)
    throw new InvalidArgumentError('The value must name a version and a module: 2=./from-two.ts.')
  return { version: parseVersion(text.slice(0, at)), entry: text.slice(at + 1) }
}
