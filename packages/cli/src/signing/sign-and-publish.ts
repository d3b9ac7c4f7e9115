import { resolve } from 'node:path'
import { defined, errorCodeOf, plural, promotedVersionOf, stepWords } from '@instar/core'
import { pendingCopiesOf } from '@instar/planner'
import type { AdmissionChange, HaltInit, Keystore, Proposal, ProposeInit, TrustState } from '@instar/signer'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { askToSign } from '../options/confirm.js'
import type { PeerOptions } from '../options/global.js'
import {
  type OfferOptions,
  type SigningOptions,
  type SpreadingOptions,
  addOfferOptions,
  addWaitOption,
  addYesOption
} from '../options/proposal.js'
import { maybeOpenKeystore } from '../trust/keystore.js'
import { readAnyTrust, readTrustAfter, writeProposal } from '../trust/read-trust.js'
import { checkOlderMembers, warnOfOlderMembers } from './older-members.js'
import { publishProposals, readNewestTrust, reportReach } from './publish-proposals.js'
import { addSignatures, availableSigners, assertSigned } from './sign-proposal.js'

export interface SignAndPublishOptions extends OfferOptions, SigningOptions, SpreadingOptions {
  /** Called after the proposal is saved to its file, and before it is published. */
  readonly onSaved?: () => void
  /** How long to wait for the neighbours to receive the change, even with `wait: 0`. The command then does not wait for a new timestamp. */
  readonly reachMs?: number
}

/**
 * Creates a proposal. `number` overrides the document number, in case the keystore has already signed a document with the default number.
 */
export type MakeProposal = (init: ProposeInit) => Promise<Proposal>

/**
 * Shows a proposal, asks for confirmation and signs it. If the proposal then has enough signatures, it is published. If not, it stays in a
 * file for the other signers.
 *
 * The signed proposal is always saved before publishing, because the keystore never signs the same document number twice. If publishing
 * fails, the user can retry with the saved file.
 *
 * @throws SignaturesNeeded
 */
export async function signAndPublish(make: MakeProposal, options: SignAndPublishOptions, io: Io): Promise<void> {
  const trusted = await readNewestTrust(options, io)
  const proposal = await make({ trusted, nowMs: io.now(), ...defined({ number: options.number }) })
  const { describeProposal, isComplete } = await import('@instar/signer')
  io.line([...describeProposal(proposal, trusted), ''])
  const older = await checkOlderMembers(proposal, trusted, options, io)
  if (options.dryRun === true) {
    warnOfOlderMembers(older, io)
    io.result({ dryRun: true, kind: proposal.kind, out: options.out }, () => 'Dry run: nothing was signed.')
    return
  }
  const path = resolve(io.cwd, options.out)
  const keystore = await maybeOpenKeystore(options, io)
  const opened = { ...options, ...defined({ keystore }) }
  const maySign = keystore !== undefined && (await availableSigners(proposal, trusted, keystore)).length > 0
  if (maySign) await askToSign(options, io)
  else io.line(`No key in ${options.keys} may sign this. If you have one, name its folder with --keys or INSTAR_KEYS.`)
  const signed = maySign ? await signOnFreeNumber(make, proposal, trusted, keystore, io) : proposal
  await writeProposal(path, signed)
  options.onSaved?.()
  const complete = isComplete(signed, trusted)
  const record = { kind: signed.kind, out: options.out, signatures: signed.signatures.length, complete }
  io.result(record, () =>
    complete
      ? `Signed the proposal and saved it to ${options.out}. You may delete that file once the proposal is published.`
      : [
          `Wrote the proposal to ${options.out} with ${plural(signed.signatures.length, 'signature')}. The next signer runs:`,
          `  instar proposal sign ${options.out} --keys <dir>`
        ]
  )
  await assertSigned(signed, trusted)
  const { state } = await publishProposals([{ proposal: signed, path }], opened, io)
  if (options.reachMs !== undefined) await reportReach([signed], state, options.reachMs, options, io)
}

const numbersTried = 8

/**
 * Signs a proposal, moving on to the next document number if the keystore has already signed this one. Otherwise an unpublished proposal
 * with the same number could block an urgent halt.
 */
async function signOnFreeNumber(
  make: MakeProposal,
  proposal: Proposal,
  trusted: TrustState,
  keystore: Keystore,
  io: Io
): Promise<Proposal> {
  const { numberOf } = await import('@instar/signer')
  let next = proposal
  for (let tried = 1; ; tried++) {
    try {
      return await addSignatures(next, trusted, keystore, io)
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'ProposalConflict' || tried === numbersTried) throw thrown
      next = await make({ trusted, nowMs: io.now(), number: numberOf(next) + 1 })
    }
  }
}

/**
 * Creates a proposal based on the local peer's current trust documents. Shows what the proposal changes, and writes it to a file for the
 * signers.
 *
 * @throws SignaturesNeeded except in a dry run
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
  if (!isDry) await assertSigned(proposal, trusted)
}

/** Signs and publishes the next admission document, or writes a proposal for other signers. See {@link signAndPublish}. */
export async function changeAdmission(
  change: (trusted: TrustState) => AdmissionChange | Promise<AdmissionChange>,
  options: SignAndPublishOptions,
  io: Io
): Promise<void> {
  const { propose } = await import('@instar/signer')
  await signAndPublish(async init => propose('admission', await change(init.trusted), init), options, io)
}

/** Adds the options of a command that changes the admission document. @param out default file name of the proposal */
export function addAdmissionOptions(command: Command, out: string): Command {
  command.keys('the keystore with an admission key')
  return addOfferOptions(addWaitOption(addYesOption(command), 'until other peers have received the change'), out)
}

type Order = Omit<HaltInit, 'nowMs'>

/**
 * Returns a factory for a proposal that halts or resumes a version, and prints which other versions are affected. A halt also stops pending
 * promotions of that version to other channels.
 */
export function proposeOrder(given: Order, options: PeerOptions, io: Io): MakeProposal {
  let all: readonly Order[] | undefined
  return async init => {
    const { orderFor, propose } = await import('@instar/signer')
    all ??= await withPromotions(given, options, io)
    return propose('halt', { orders: all.map(each => orderFor(init.trusted, { ...each, nowMs: init.nowMs })) }, init)
  }
}

async function withPromotions(given: Order, options: PeerOptions, io: Io): Promise<Order[]> {
  const { version, order, reason } = given
  const { log, status } = await withPeer(options, io, async client => ({
    log: (await readAnyTrust(client, io.now())).log,
    status: await client.wholeStatus()
  }))
  const { promotions = [], others = [] } =
    order === 'halt' && version <= log.length ? pendingCopiesOf(version, { log, status }) : {}
  const halted =
    order === 'resume'
      ? status.trust.halts
          .map(each => each.version)
          .filter(each => each <= log.length && promotedVersionOf(log, each) === version)
      : []
  for (const note of [
    ...promotions.map(each => `Version ${each} promotes version ${version}, so this halts it too.`),
    ...others.map(
      each =>
        `Version ${each.version} also has ${stepWords(each.steps)}, and is NOT halted. To stop it too, run instar halt ${each.version}.`
    ),
    ...halted.map(
      each => `Version ${each} promotes version ${version}, and stays halted until you run instar resume ${each}.`
    )
  ])
    io.result({ note }, () => io.style('yellow', `Note: ${note}`))
  return [
    given,
    ...promotions.map(each => ({
      ...given,
      version: each,
      reason: `it promotes version ${version}: ${reason}`.slice(0, 300)
    }))
  ]
}
