import { InstarError } from '@instar/core'
import type { TrustState } from '@instar/signer'
import { offerProposal } from '../authoring/offer-proposal.js'
import type { MakeProposal } from '../authoring/sign-and-publish.js'
import type { Command } from '../command.js'
import { parseVersion } from '../options/numbers.js'
import { addOfferOptions, type OfferOptions } from '../options/proposal.js'

interface Options extends OfferOptions {
  readonly keep: string
}

export function addNetworkResolve(network: Command): void {
  const command = network
    .command('resolve')
    .argument('<version>', 'the forked version', parseVersion)
    .summary('propose which upgrade of a forked version is valid')
    .description(
      'A version is forked if the authors signed two different upgrades (descriptors) with the same version number. Upgrades then stop until the holders of the root keys decide which descriptor is valid. This command writes a proposal for that decision. Once the decision is published, a peer rolls back if it runs the rejected upgrade on trial. If a peer has already committed the rejected upgrade, it refuses calls to this version until its operator resets the peer. To list the descriptors and their signers, run instar network show.'
    )
    .requiredOption(
      '--keep <descriptor>',
      'the hash (at least 8 digits) of the upgrade to keep, or "none" to reject both upgrades'
    )
    .examples('instar network resolve 4 --keep 9f31aa20', 'instar network resolve 4 --keep none -o decision.json')
    .run(async (io, version: number, options: Options) => {
      const { propose } = await import('@instar/signer')
      const make: MakeProposal = async init => {
        const decisions = [{ version, keep: descriptorMeant(options.keep, version, init.trusted) }]
        return propose('root', { roles: {}, decisions }, init)
      }
      await offerProposal(make, options, io)
    })
  addOfferOptions(command, 'decision.json')
}

/** Returns the descriptor hash that starts with the given prefix. @throws InstarError BadInput if no hash or several hashes match */
function descriptorMeant(text: string, version: number, { named, descriptors }: TrustState): string {
  const digits = text.toLowerCase()
  if (digits === 'none' || /^[0-9a-f]{64}$/.test(digits)) return digits
  const known = new Set([
    ...named.forks.filter(each => each.version === version).flatMap(each => each.hashes),
    ...[...descriptors.values()].filter(each => each.version === version).map(each => each.hash)
  ])
  const [found, other] = [...known].filter(each => digits.length >= 8 && each.startsWith(digits))
  if (found !== undefined && other === undefined) return found
  throw new InstarError(
    'BadInput',
    `The local peer knows no descriptor ${text} of version ${version}: list them with instar network show, or reject all with --keep none.`
  )
}
