import { InvalidArgumentError } from 'commander'
import type { StartModule } from '../authoring/superseding.js'
import type { Command } from '../command.js'
import { parseVersion } from './numbers.js'

/** Options of an upgrade that supersedes bad versions (§4). */
export interface RepairOptions {
  readonly supersedes?: number
  readonly from?: readonly StartModule[]
}

export function addRepairOptions(command: Command): Command {
  return command
    .option(
      '--supersedes <version>',
      'replace this bad version and all later versions; peers no longer upgrade to the replaced versions',
      parseVersion
    )
    .option(
      '--from <version>=<module>',
      'with --supersedes: use <module> to upgrade the peers that run <version>; may be repeated',
      collectStart
    )
}

function collectStart(text: string, before: readonly StartModule[] = []): readonly StartModule[] {
  return [...before, parseStart(text)]
}

function parseStart(text: string): StartModule {
  const at = text.indexOf('=')
  if (at < 1 || at === text.length - 1)
    throw new InvalidArgumentError('The value must name a version and a module: 2=./from-two.ts.')
  return { version: parseVersion(text.slice(0, at)), entry: text.slice(at + 1) }
}
