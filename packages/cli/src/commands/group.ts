import { InstarError } from '@instar/core'
import type { GroupConfiguration, TrustState } from '@instar/signer'
import type { SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import { addAdmissionOptions, changeAdmission } from '../authoring/change-admission.js'
import type { Command } from '../command.js'
import { collect, parseCount } from '../options/numbers.js'

interface Options extends SignAndPublishOptions {
  readonly add?: readonly string[]
  readonly remove?: readonly string[]
  readonly limit?: number
}

export function addGroupSet(group: Command): void {
  const command = group
    .command('set')
    .argument('<name>', 'the name of the group')
    .summary('change the members and the limit of a replica group')
    .description(
      'Sets which peers belong to a replica group, and how many of them may be down for an upgrade at the same time. Peers do not enforce this limit yet, but schedules such as rolling:1:<group> use the list of members. The command creates the group if it does not exist. It signs and publishes the new settings of the group.'
    )
    .option('--add <peer>', 'add the peer with this complete id; may be repeated', collect)
    .option('--remove <peer>', 'remove the peer with this complete id; may be repeated', collect)
    .option('--limit <n>', 'how many members may be down at the same time (default: as before, or 1)', parseCount)
    .examples(
      'instar group set north --add 12D3KooWEyop… --add 12D3KooWGzCC… --limit 1 --keys ./keys',
      'instar group set north --remove 12D3KooWGzCC… --keys ./keys'
    )
    .run(async (io, name: string, options: Options) => {
      await changeAdmission(async trusted => ({ groups: [await changed(name, options, trusted)] }), options, io)
    })
  addAdmissionOptions(command, 'group.json')
}

/** Returns the new members and limit of a group. @throws InstarError BadInput if the options do not fit the group */
async function changed(
  group: string,
  { add = [], remove = [], limit }: Options,
  trusted: TrustState
): Promise<GroupConfiguration> {
  const { admissionOf, nextGroup } = await import('@instar/signer')
  const known = admissionOf(trusted).groups.get(group)
  const notMember = remove.find(each => known?.members.includes(each) !== true)
  if (notMember !== undefined) throw new InstarError('BadInput', `${notMember} is not in group ${group}.`)
  const members = [...(known?.members ?? []), ...add].filter(each => !remove.includes(each))
  if (members.length === 0)
    throw new InstarError('BadInput', `Group ${group} would be empty: name its members with --add.`)
  const next = { group, members, limit: limit ?? known?.limit ?? 1 }
  if (next.limit < 1 || next.limit > members.length)
    throw new InstarError(
      'BadInput',
      `The limit of group ${group} must be between 1 and its number of members, ${members.length}.`
    )
  return nextGroup(trusted, next)
}
