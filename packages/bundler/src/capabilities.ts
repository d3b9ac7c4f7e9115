// Only a run would show which members of `ctx` a module uses, so the build searches its text. A false match makes an older peer wait for
// its update, while a missed one would make calls fail there. So in the author's files, a name counts unless it belongs to `crypto`.
// Installed packages use the same names for other things, so there a name counts only on a field named `ctx` or `context`.

import type { Capability } from '@instar/core'
import type { ModuleFacts } from './module-facts.js'
import { extractOwnCode } from './source-map.js'

/** Adds the capabilities that a module needs from its `ctx` to `uses`, and fills in `queued`. @param code the built module */
export function withCapabilities(facts: ModuleFacts, code: string): ModuleFacts {
  const inFields = code.match(/\.\s*(?:ctx|context)\s*\.\s*\w+\(?/g) ?? []
  const searched = [withoutCrypto(extractOwnCode(code)), ...inFields].join('\n')
  const hasTwin = [facts, ...(facts.simulations ?? [])].some(each => each.past === 'twin')
  const uses = new Set<Capability>(facts.uses)
  if (facts.assets !== undefined) uses.add('assets')
  if (/\bisShadow\b/.test(searched)) uses.add('isShadow')
  if (/(?:\.\s*|")random(?:Bytes|UUID)\b/.test(searched)) uses.add('randomBytes')
  if (hasTwin && /\.\s*after\s*\(|\b(?:set|clear)Timer\b/.test(searched)) uses.add('repeatedEffects')
  const called = new Set(Array.from(searched.matchAll(/\.\s*([\w$]+)\s*\(/g), ([, name]) => name))
  const queued = facts.contract.methods.flatMap(({ name }) => (called.has(name) ? name : []))
  return { ...facts, ...(uses.size > 0 && { uses: [...uses].sort() }), ...(called.has('after') && { queued }) }
}

/** Removes each access to a member of the global `crypto`, or of an import from `node:crypto`. The compiler has renamed those imports. */
function withoutCrypto(code: string): string {
  const imports = [...code.matchAll(/\bimport\b([^;"]*)from\s*"(?:node:)?crypto"/g)]
  const names = new Set(imports.flatMap(([, clause = '']) => clause.match(/[\w$]+/g) ?? []))
  return code.replace(/(?<![\w$])([.#]?[\w$]+)\s*\??\.\s*random\w+/g, (access, owner: string) =>
    names.has(owner) || owner.endsWith('crypto') ? '' : access
  )
}
