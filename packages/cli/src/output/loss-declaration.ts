// Turns the losses that a peer reports into the list that authors read, and into the option that declares them all.

import { isDeclaredLoss } from '@instar/formats'
import type { WhyReport } from '@instar/node/control'

type Losses = NonNullable<WhyReport['losses']>

const untypedAdvice =
  'For a class, the name entries covers all data outside collections. instar status at that peer has narrower names.'

/** Lists every loss that stops a version at a peer. */
export function formatLosses(losses: Losses): string[] {
  return [...Map.groupBy(losses, each => each.version)].flatMap(([version, all]) => [
    '',
    `v${version} loses this data on a copy:`,
    ...all.map(each => `  ${each.text}`),
    ...(all.some(each => each.name === 'entries') ? [untypedAdvice] : [])
  ])
}

/**
 * Returns the names for `--drops` that cover these losses. The option cannot spell a comma, a star or a control character, and it trims
 * spaces. So such a name is cut there, and declared as a prefix.
 */
export function listNamesToDeclare(losses: Losses): string[] {
  const names = losses.flatMap(({ name }) => {
    const prefix = /^[^\s,*\p{Cc}]([^,*\p{Cc}]{0,198}[^\s,*\p{Cc}])?/u.exec(name)?.[0]
    return prefix === undefined ? [] : prefix === name ? name : `${prefix}*`
  })
  const distinct = [...new Set(names)]
  return distinct.filter(name => !distinct.some(other => other !== name && isDeclaredLoss([other], name)))
}
