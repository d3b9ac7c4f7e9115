import { InstarError, type Descriptor } from '@instar/formats'
import { CommandRefusedError } from '../exit-code.js'
import type { Io } from '../io.js'
import type { DryRunOptions } from './global.js'

/** The options of a command that asks for confirmation before it changes something. */
export interface ConfirmOptions extends DryRunOptions {
  readonly yes?: true
}

/**
 * Asks the user a yes/no question, unless `--yes` or `--dry-run` is given. Returns true if the command may make its change, and false in a
 * dry run.
 * @throws CommandRefusedError with the text `declinedMessage` if the user declines, or InstarError BadInput if there is no terminal
 */
export async function confirm(
  question: string,
  { yes, dryRun }: ConfirmOptions,
  io: Pick<Io, 'ask' | 'canAsk'>,
  declinedMessage = 'Nothing was changed.'
): Promise<boolean> {
  if (dryRun === true) return false
  if (yes === true) return true
  if (!io.canAsk) throw new InstarError('BadInput', `There is no terminal to ask "${question}": confirm with --yes.`)
  if (/^\s*y(es)?\s*$/i.test(await io.ask(`${question} [y/N] `))) return true
  throw new CommandRefusedError(declinedMessage)
}

/**
 * Asks for confirmation if an upgrade cannot be rolled back. Returns whether the user was asked.
 *
 * @throws CommandRefusedError if the user declines, or InstarError BadInput if there is no terminal
 */
export async function confirmIfIrreversible(
  { version, classes }: Descriptor,
  { irreversible }: IrreversibleUpgradeOptions,
  io: Pick<Io, 'ask' | 'canAsk'>,
  act: 'sign' | 'publish'
): Promise<boolean> {
  const final = classes.filter(each => each.oldClass !== undefined && each.back === 'none')
  if (final.length === 0 || irreversible === true) return false
  const declinedMessage = `Nothing was ${act}ed.`
  const names = final.map(each => each.newClass).join(', ')
  if (!io.canAsk)
    throw new InstarError(
      'BadInput',
      `Version ${version} cannot be rolled back for ${names}, and there is no terminal to ask for confirmation: add --irreversible if you want to ${act} it.`
    )
  await confirm(
    `Version ${version} cannot be rolled back for ${names}. ${act === 'sign' ? 'Sign' : 'Publish'} it?`,
    {},
    io,
    declinedMessage
  )
  const again = await io.ask(`Only a later version can repair its faults. Type ${version} to ${act} it: `)
  if (again.trim() !== String(version)) throw new CommandRefusedError(declinedMessage)
  return true
}

/** The option `--irreversible`. It skips the confirmation prompts for signing and publishing an upgrade without a rollback (§8). */
export interface IrreversibleUpgradeOptions {
  readonly irreversible?: true
}

/** Asks the user for confirmation before a command signs a document. See {@link confirm}. */
export function confirmSigning(options: ConfirmOptions, io: Io): Promise<boolean> {
  return confirm('Sign this?', options, io, 'Nothing was signed.')
}
