import { resolve } from 'node:path'
import { defined } from '@instar/core'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { OfferOptions } from '../options/proposal.js'
import { writeProposal } from './proposal-file.js'
import type { MakeProposal } from './sign-and-publish.js'
import { readTrustAfter } from './trust-after.js'

/**
 * Creates a proposal based on the local peer's current trust documents. Shows what the proposal changes, and writes it to a file for the
 * signers.
 */
export async function offerProposal(make: MakeProposal, options: OfferOptions, io: Io): Promise<void> {
  const { describeProposal } = await import('@instar/signer')
  const trusted = await withPeer(options, io, client => readTrustAfter(client, options.after ?? [], io))
  const proposal = await make({ trusted, nowMs: io.now(), ...defined({ number: options.number }) })
  const words = describeProposal(proposal, trusted)
  const isDry = options.dryRun === true
  if (!isDry) await writeProposal(resolve(io.cwd, options.out), proposal)
  const after = (options.after ?? []).map(file => ` --after ${file}`).join('')
  io.result({ dryRun: isDry, kind: proposal.kind, out: options.out, words }, () => [
    ...words,
    '',
    ...(isDry
      ? [`Would write it to ${options.out}.`]
      : [
          `Wrote the proposal to ${options.out}. Each signer runs:`,
          `  instar proposal sign ${options.out} --keys <dir>${after}`
        ])
  ])
}
