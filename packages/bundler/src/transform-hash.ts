import type { UpgradeDefinition } from '@instar/simulator-runtime'
import { computeNativeSha256 } from './file-hashes.js'

/** Matches a string, or a name of up to three characters that is neither a property nor a key. The build shortens variables to such names. */
const stringOrVariable = /"(?:[^"\\]|\\.)*"|(?<![\w$]|[^.]\.)[A-Za-z_$][\w$]{0,2}(?![\w$:])/g

/**
 * Returns a hash of the code with which an upgrade converts stored data. It is the same in each build of that code, whatever else the
 * bundle contains. It does not cover other functions that this code calls.
 *
 * Returns undefined if there is no such code, or if it is unknown: for a program, and for a derived upgrade with the authoring functions of Instar 0.5.0.
 */
export function hashTransform({
  to,
  transform,
  entries,
  map,
  derivation
}: Partial<UpgradeDefinition>): string | undefined {
  const isDerived = derivation !== undefined && derivation.hasOwnTransform === undefined
  const changes = derivation?.declared?.changes
  if ((transform ?? entries ?? map) === undefined) return undefined
  if (to?.program !== undefined || (isDerived && changes === undefined)) return undefined
  const byHand = Object.entries(derivation?.declared?.collections ?? {}).map(([name, each]) => [
    name,
    each.renamed,
    // oxlint-disable-next-line typescript/unbound-method -- only its source text is used
    each.up
  ])
  const parts = isDerived
    ? [derivation.stored, changes?.map(({ up, renamed, added, removed }) => [up, renamed, added, removed]), ...byHand]
    : [transform, entries?.entries, entries?.futureEntries, map]
  const text = JSON.stringify(parts, (_, part: unknown) => {
    if (typeof part === 'bigint') return String(part)
    return typeof part === 'function' ? withoutVariableNames(String(part)) : part
  })
  return computeNativeSha256(new TextEncoder().encode(text))
}

function withoutVariableNames(code: string): string {
  return code.replace(stringOrVariable, found => (found.startsWith('"') ? found : '_')).replace(/\s+/g, '')
}
