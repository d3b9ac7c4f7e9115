import { resolve } from 'node:path'
import { errorCodeOf, formatCount, omitUndefined } from '@instar/formats'
import type { AdmissionChange, Keystore, Proposal, ProposalInit, TrustState } from '@instar/signer/internal'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { Io } from '../io.js'
import { confirmSigning } from '../options/confirm.js'
import {
  addProposalOptions,
  addSigningOptions,
  addWaitOption,
  type PropagationWaitOptions,
  type ProposalOptions,
  type SigningOptions
} from '../options/proposal.js'
import type { OutputLines } from '../output/lines.js'
import { maybeOpenKeystore } from '../trust/keystore.js'
import { predictTrustAfterProposals, writeProposal } from '../trust/fetch-trust.js'
import {
  assertPagesAreKept,
  fetchNewestTrustState,
  publishProposals,
  reportDocumentPropagation
} from './publish-proposals.js'
import { assertFullySigned, findAvailableSigners, signProposalWithKeystore } from './sign-proposal.js'
import type { VisitorPeerOptions } from './visitor-peer.js'

export interface SignAndPublishOptions
  extends ProposalOptions, SigningOptions, PropagationWaitOptions, VisitorPeerOptions {
  /** A short description of the change, which replaces the full description of the proposal. */
  readonly summary?: OutputLines | undefined
  /** Called after the proposal is saved to its file, and before it is published. */
  readonly onSaved?: () => void
  /** How long to wait for the neighbours to receive the change. This wait also happens with `wait: 0`, which skips the wait for a new timestamp. */
  readonly reachMs?: number
}

/**
 * Creates a proposal. `init.number` overrides the document's revision number, in case the keystore has already signed a document with the
 * default number.
 */
export type ProposalFactory = (init: ProposalInit) => Promise<Proposal>

/**
 * Shows a proposal, asks for confirmation and signs it. If the proposal then has enough signatures, it is published. If not, it stays in a
 * file for the other signers.
 *
 * The signed proposal is always saved before publishing, because the keystore never signs the same document number twice. If publishing
 * fails, the user can retry with the saved file.
 *
 * @throws SignaturesNeededError
 */
export async function signAndPublish(make: ProposalFactory, options: SignAndPublishOptions, io: Io): Promise<void> {
  const trusted = await fetchNewestTrustState(options, io)
  const proposal = await make({ trusted, nowMs: io.now(), ...omitUndefined({ number: options.number }) })
  const { describeProposal, hasEnoughSignatures, listProposalWarnings } = await import('@instar/signer/internal')
  const { summary } = options
  const warnings = listProposalWarnings(proposal, trusted).map(each => io.style('yellow', `  ! ${each}`))
  io.line([summary === undefined ? describeProposal(proposal, trusted) : [summary, warnings], ''])
  await assertPagesAreKept(proposal, trusted, options)
  if (options.dryRun === true) {
    io.result({ dryRun: true, kind: proposal.kind, out: options.out }, () => 'Dry run: nothing was signed.')
    return
  }
  const path = resolve(io.cwd, options.out)
  const keystore = await maybeOpenKeystore(options, io)
  const opened = { ...options, ...omitUndefined({ keystore }) }
  const maySign = keystore !== undefined && (await findAvailableSigners(proposal, trusted, keystore)).length > 0
  if (maySign) await confirmSigning(options, io)
  else io.line(`No key in ${options.keys} may sign this. If you have one, name its folder with --keys or INSTAR_KEYS.`)
  const signed = maySign ? await signWithNextFreeNumber(make, proposal, trusted, keystore, io) : proposal
  await writeProposal(path, signed)
  options.onSaved?.()
  const complete = hasEnoughSignatures(signed, trusted)
  const record = { kind: signed.kind, out: options.out, signatures: signed.signatures.length, complete }
  io.result(record, () =>
    complete
      ? `Signed. A copy of the proposal is in ${options.out}.`
      : [
          `Wrote the proposal to ${options.out} with ${formatCount(signed.signatures.length, 'signature')}. The next signer runs:`,
          `  instar proposal sign ${options.out} --keys <dir>`
        ]
  )
  await assertFullySigned(signed, trusted)
  const { state } = await publishProposals([{ proposal: signed, path }], opened, io)
  if (options.reachMs !== undefined) await reportDocumentPropagation([signed], state, options.reachMs, options, io)
}

const numberAttemptsMax = 8

/**
 * Signs a proposal. If the keystore has already signed another document with the same number, tries the next number. Otherwise an
 * unpublished proposal could block an urgent halt by occupying its number.
 */
async function signWithNextFreeNumber(
  make: ProposalFactory,
  proposal: Proposal,
  trusted: TrustState,
  keystore: Keystore,
  io: Io
): Promise<Proposal> {
  const { proposedDocumentNumber } = await import('@instar/signer/internal')
  let next = proposal
  for (let tried = 1; ; tried++) {
    try {
      return await signProposalWithKeystore(next, trusted, keystore, io)
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'ProposalConflict' || tried === numberAttemptsMax) throw thrown
      next = await make({ trusted, nowMs: io.now(), number: proposedDocumentNumber(next) + 1 })
    }
  }
}

/**
 * Creates a proposal based on the local peer's current trust documents. Shows what the proposal changes, and writes it to a file for the
 * signers.
 *
 * @throws SignaturesNeededError except in a dry run
 */
export async function writeProposalForSigners(make: ProposalFactory, options: ProposalOptions, io: Io): Promise<void> {
  const { describeProposal } = await import('@instar/signer/internal')
  const trusted = await withControlClient(options, io, client =>
    predictTrustAfterProposals(client, options.after ?? [], io)
  )
  const proposal = await make({ trusted, nowMs: io.now(), ...omitUndefined({ number: options.number }) })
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
  if (!isDry) await assertFullySigned(proposal, trusted)
}

/** Signs and publishes the next admission document, or writes a proposal for other signers. See {@link signAndPublish}. */
export async function publishAdmissionChange(
  change: (trusted: TrustState) => AdmissionChange | Promise<AdmissionChange>,
  options: SignAndPublishOptions,
  io: Io
): Promise<void> {
  const { createProposal } = await import('@instar/signer/internal')
  await signAndPublish(async init => createProposal('admission', await change(init.trusted), init), options, io)
}

/** Adds the options of a command that changes the admission document. @param out default file name of the proposal */
export function addAdmissionOptions(command: CliCommand, out: string): CliCommand {
  command.keysOption('the keystore with an admission key')
  return addProposalOptions(
    addWaitOption(addSigningOptions(command), 'until other peers have received the change'),
    out
  )
}
