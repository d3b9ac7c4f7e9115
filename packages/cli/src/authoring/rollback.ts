import { InstarError, upgradeWords, type Descriptor } from '@instar/core'
import { Refused } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'
import type { IrreversibleOptions } from '../options/upgrade.js'

/**
 * Asks for confirmation if an upgrade cannot be rolled back. Returns whether the user was asked.
 *
 * @throws Refused if the user declines, InstarError BadInput without a terminal
 */
export async function askIfIrreversible(
  { version, classes }: Descriptor,
  { irreversible }: IrreversibleOptions,
  io: Pick<Io, 'ask' | 'canAsk'>,
  act: 'sign' | 'publish'
): Promise<boolean> {
  const final = classes.filter(each => each.oldClass !== undefined && each.back === 'none')
  if (final.length === 0 || irreversible === true) return false
  const refusal = `Nothing was ${act}ed.`
  const names = final.map(each => each.newClass).join(', ')
  const [first] = final
  const words =
    first === undefined ? '' : upgradeWords(first, { old: 'the old version', new: `version ${version}` }).back
  if (!io.canAsk)
    throw new InstarError(
      'BadInput',
      `Version ${version} cannot be rolled back for ${names} (${words}), and there is no terminal to ask for confirmation: add --irreversible if you want to ${act} it.`
    )
  await confirm(
    `Version ${version} cannot be rolled back for ${names}: ${words}. ${act === 'sign' ? 'Sign' : 'Publish'} it?`,
    {},
    io,
    refusal
  )
  const again = await io.ask(`Only a later version can repair its faults. Type ${version} to ${act} it: `)
  if (again.trim() !== String(version)) throw new Refused(refusal)
  return true
}
