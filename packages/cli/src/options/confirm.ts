import { InstarError } from '@instar/core'
import { Refused } from '../exit-code.js'
import type { Io } from '../io.js'
import type { WriteOptions } from './global.js'

/** The options of a command that asks before it changes something. */
export interface ConfirmOptions extends WriteOptions {
  readonly yes?: true
}

/**
 * Asks a question, unless `--yes` or `--dry-run` answers it. Returns whether the command may make its change, so false in a dry run.
 *
 * @throws Refused with the text `refusal` if the user declines, InstarError BadInput without a terminal
 */
export async function confirm(
  question: string,
  { yes, dryRun }: ConfirmOptions,
  io: Pick<Io, 'ask' | 'canAsk'>,
  refusal = 'Nothing was changed.'
): Promise<boolean> {
  if (dryRun === true) return false
  if (yes === true) return true
  if (!io.canAsk) throw new InstarError('BadInput', `There is no terminal to ask "${question}": confirm with --yes.`)
  if (/^\s*y(es)?\s*$/i.test(await io.ask(`${question} [y/N] `))) return true
  throw new Refused(refusal)
}
