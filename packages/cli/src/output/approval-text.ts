import { toOneLine } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import type { Lines } from './lines.js'

/**
 * Shows a version that waits for an approval. Empty for any other version. Each line of the authors' notes begins with a bar, and is too
 * short to wrap, so that it cannot pose as a line of Instar.
 */
export function approvalText({ version, title, approval }: PeerStatus['versions'][number], notesMax = Infinity): Lines {
  if (approval === undefined) return []
  const { notes, pause, back, includes, skips, loss, warnings = [] } = approval
  const lines = notes === '' ? [] : notes.trimEnd().split('\n').flatMap(wrapped)
  const more = lines.length - notesMax
  return [
    `Version ${version} waits for your approval: instar peer approve ${version}`,
    ...wrapped(title).map((line, i) => `  ${i === 0 ? 'title' : '     '}     | ${line}`),
    ...lines.slice(0, notesMax).map((line, i) => `  ${i === 0 ? 'notes' : '     '}     | ${line}`),
    ...(more > 0 ? [`            and more: instar peer approve ${version} --dry-run`] : []),
    ...(includes === undefined ? [] : [`  includes  ${includes}`]),
    ...(skips === undefined ? [] : [`  skips     version ${skips.join(', ')}`]),
    ...(loss === undefined ? [] : [`  LOSS      ${loss}`]),
    ...warnings.map(each => `  WARNING   ${each}`),
    `  pause     ${pause}`,
    `  rollback  ${back}`
  ]
}

function wrapped(line: string): string[] {
  return (toOneLine(line).match(/.{1,66}(?=\s|$)|.{66}/gu) ?? ['']).map(each => each.trim())
}
