import { defined, InstarError } from '@instar/core'
import type { Proposal, ProposeInit } from '@instar/signer'
import { InvalidArgumentError } from 'commander'
import { offerProposal } from '../authoring/offer-proposal.js'
import type { Command } from '../command.js'
import { parseVersion } from '../options/numbers.js'
import { addOfferOptions, type OfferOptions } from '../options/proposal.js'

const roles = ['root', 'targets', 'halt', 'admission'] as const
type RenewedRole = (typeof roles)[number]

interface Options extends OfferOptions {
  readonly role: RenewedRole
  readonly upTo?: number
}

export function addNetworkRenew(network: Command): void {
  const command = network
    .command('renew')
    .summary('propose to renew a trust document')
    .description(
      'Writes a proposal that renews a trust document: the content stays the same, and the expiry date is later. Use this command before a document expires, or when a key rotation invalidates a document. To keep the document valid throughout a rotation, prepare the renewal before you publish the rotation. Pass the rotation proposal to --after, then publish the two proposals together. For the snapshot and the timestamp, use instar network refresh.'
    )
    .requiredOption('--role <role>', `the document to renew: ${roles.join(', ')}`, parseRenewedRole)
    .option(
      '--up-to <version>',
      'with --role targets, after a key rotation: drop all versions above this one',
      parseVersion
    )
    .examples(
      'instar network renew --role root -o root.json',
      'instar network renew --role targets --after rotation.json -o targets.json'
    )
    .run(async (io, options: Options) => offerProposal(init => renewal(init, options), options, io))
  addOfferOptions(command, 'renewal.json')
}

async function renewal(init: ProposeInit, { role, upTo }: Options): Promise<Proposal> {
  const { propose } = await import('@instar/signer')
  if (upTo !== undefined && role !== 'targets')
    throw new InstarError('BadInput', '--up-to leaves out versions, so it works only with --role targets.')
  switch (role) {
    case 'root':
      return propose('root', { roles: {}, decisions: [] }, init)
    case 'targets':
      return propose('targets', { roles: {}, ...defined({ upTo }) }, init)
    case 'halt':
      return propose('halt', { orders: [] }, init)
    case 'admission':
      return propose('admission', {}, init)
  }
}

function parseRenewedRole(text: string): RenewedRole {
  const role = roles.find(each => each === text)
  if (role === undefined) throw new InvalidArgumentError(`The role must be one of ${roles.join(', ')}.`)
  return role
}
