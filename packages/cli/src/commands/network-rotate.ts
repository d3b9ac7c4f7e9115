import { InstarError } from '@instar/core'
import type { MetadataRole, Proposal, ProposeInit } from '@instar/signer'
import { offerProposal } from '../authoring/offer-proposal.js'
import { roleChangesOf, type RoleChanges, type RotationOptions } from '../authoring/role-changes.js'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { parseRole } from '../options/key-role.js'
import { collect } from '../options/numbers.js'
import { addOfferOptions, type OfferOptions } from '../options/proposal.js'
import { collectThreshold } from '../options/role-threshold.js'

interface Options extends OfferOptions, RotationOptions {}

export function addNetworkRotate(network: Command): void {
  const command = network
    .command('rotate')
    .summary('propose to change the keys or the threshold of a role')
    .description(
      'Writes a proposal that adds or removes keys, or changes how many of them must sign. Use it when a signer joins or leaves, or when a key is lost or stolen. A change to the role "root", "targets", "snapshot" or "timestamp" must be signed with the root keys. A change to the role "halt" or "admission" must be signed with the targets keys. Removing a key may invalidate documents that were signed with that key. The proposal lists these documents, and they must be signed again. Thresholds of 3 of 4, 4 of 5 and 4 of 6 tolerate one dishonest key holder; 2 of 3 does not.'
    )
    .option('--role <role>', 'the role to change (default: the role of the added or removed key)', parseRole)
    .option(
      '--add <file>',
      'add the public key in this file (from instar keys export-public); may be repeated',
      collect
    )
    .option('--remove <key>', 'remove the key with this id (at least 8 digits); may be repeated', collect)
    .option('--threshold <role=n>', 'how many keys of a role must sign; may be repeated', collectThreshold)
    .examples(
      'instar network rotate --remove 3fa9c1d2 --add alice.json',
      'instar network rotate --role targets --add bob.json --add carol.json --add dave.json --threshold targets=3 -o authors.json'
    )
    .run(async (io, options: Options) => offerProposal(init => rotation(init, options, io), options, io))
  addOfferOptions(command, 'rotation.json')
}

async function rotation(init: ProposeInit, options: Options, io: Io): Promise<Proposal> {
  const { propose } = await import('@instar/signer')
  const changes = await roleChangesOf(options, init.trusted, io)
  const roles = Object.keys(changes) as MetadataRole[]
  const delegated = roles.filter(role => role === 'halt' || role === 'admission')
  if (roles.length === 0)
    throw new InstarError('BadInput', 'Nothing would change: give --add, --remove or --threshold.')
  if (delegated.length > 0 && delegated.length < roles.length)
    throw new InstarError(
      'BadInput',
      `The keys of ${roles.join(', ')} are listed in two documents. Create a first proposal without ${delegated.join(' and ')}, and then a second one for ${delegated.join(' and ')} with --after.`
    )
  return delegated.length > 0
    ? propose('targets', { roles: pick(changes, ['halt', 'admission']) }, init)
    : propose('root', { roles: pick(changes, ['root', 'targets', 'snapshot', 'timestamp']), decisions: [] }, init)
}

function pick<Role extends MetadataRole>(changes: RoleChanges, roles: readonly Role[]): Pick<RoleChanges, Role> {
  return Object.fromEntries(Object.entries(changes).filter(([role]) => roles.includes(role as Role))) as Pick<
    RoleChanges,
    Role
  >
}
