// Detects which members of `ctx` a module uses. This searches the module's text, because an exact result would require running the module.
// A false positive only makes an older peer wait for an update of Instar, but a false negative makes calls fail on that peer. So in the
// author's files, any occurrence of a member's name is treated as a use, except as a member of `crypto`. Installed packages use the same
// names for other things. So in their code, only a member of a field named `ctx` or `context` is treated as a use.

import type { HostCapability } from '@instar/formats'
import { hasTypeRevisions } from '@instar/simulator-runtime/derive'
import type { ModuleMetadata } from './module-metadata.js'
import { extractAuthorCode } from './source-map.js'

/**
 * Searches a module's code for the `ctx` features that the module needs, and adds them to the metadata's `uses` field. Also lists, in the
 * `queued` field, the methods that the module may call through `ctx.after`, and sets `hasUntypedData`.
 * @param code the built module
 */
export function addDetectedCapabilities({ afterRedirect, ...facts }: ModuleMetadata, code: string): ModuleMetadata {
  const inFields = code.match(/\.\s*(?:ctx|context)\s*\.\s*\w+\(?/g) ?? []
  const searched = [stripCryptoAccesses(extractAuthorCode(code)), ...inFields].join('\n')
  const hasTwin = [facts, ...(facts.simulations ?? [])].some(each => each.past === 'twin')
  const uses = new Set<HostCapability>(facts.uses)
  if (facts.assets !== undefined) uses.add('assets')
  if (facts.contract.types !== undefined && hasTypeRevisions(facts.contract.types)) uses.add('revisions')
  if (/\bisShadow\b/.test(searched)) uses.add('isShadow')
  if (/(?:\.\s*|")random(?:Bytes|UUID)\b/.test(searched)) uses.add('randomBytes')
  if (hasTwin && /\.\s*after\s*\(|\b(?:set|clear)Timer\b/.test(searched)) uses.add('repeatedEffects')
  // Search installed packages in full, because an older peer would silently run the code behind a guard that this search has missed.
  const redirects = afterRedirect !== undefined && /\bredirect\b/.test(code)
  if (redirects && afterRedirect === 'ends') uses.add('redirect')
  const called = new Set(Array.from(searched.matchAll(/\.\s*([\w$]+)\s*\(/g), ([, name]) => name))
  const queued = facts.contract.methods.flatMap(({ name }) => (called.has(name) ? name : []))
  const hasUntypedData = facts.collections !== undefined && stateAccessPattern.test(searched)
  return {
    ...facts,
    ...(uses.size > 0 && { uses: [...uses].sort() }),
    ...(called.has('after') && { queued }),
    ...(redirects && { afterRedirect }),
    ...(hasUntypedData && { hasUntypedData })
  }
}

/** Matches a call of a method of `ctx.state`. A bare `.state` is also a common field of records. */
const stateAccessPattern = /\.\s*state\s*\.\s*(?:sublevel|get|getMany|has|put|batch|iterator|keys|values)\s*\(/

/**
 * Removes from the code each access to a `random…` member of `crypto`, such as `crypto.randomUUID`. This covers the global `crypto` and
 * imports from `node:crypto`. The compiler has renamed those imports, so their names are read from the import statements.
 */
function stripCryptoAccesses(code: string): string {
  const imports = [...code.matchAll(/\bimport\b([^;"]*)from\s*"(?:node:)?crypto"/g)]
  const names = new Set(imports.flatMap(([, clause = '']) => clause.match(/[\w$]+/g) ?? []))
  return code.replace(/(?<![\w$])([.#]?[\w$]+)\s*\??\.\s*random\w+/g, (access, owner: string) =>
    names.has(owner) || owner.endsWith('crypto') ? '' : access
  )
}
