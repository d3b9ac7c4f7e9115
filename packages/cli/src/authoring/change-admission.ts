import type { AdmissionChange, TrustState } from '@instar/signer'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { addOfferOptions, addWaitOption, addYesOption } from '../options/proposal.js'
import { signAndPublish, type SignAndPublishOptions } from './sign-and-publish.js'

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
  command.option(
    '--keys <dir>',
    'a keystore with an admission key; without it, the command writes an unsigned proposal'
  )
  return addOfferOptions(addWaitOption(addYesOption(command), 'until other peers have received the change'), out)
}
