// An HTTP request can name no version. After an extension, the peer asks its host which version fits the arguments of such a request,
// because only the host has the validators. The choice never passes another kind of upgrade, which may have changed what a value means.

import { findKeptParts, findPathOfDroppedPart, type KeptParts } from '../definition/derive/kept-parts.js'
import { listLinksRecursively, ShapeLinker } from '../definition/derive/link.js'
import { inspectContract, type ContractShape } from '../definition/derive/shapes/inspect.js'
import { customConditionDescription, listShapesRecursively } from '../definition/derive/shapes/shape.js'
import type { FacadeCode } from './facade.js'

const shapeCache = new WeakMap<FacadeCode['contract'], ContractShape>()

/** Whether an installed extension of this version may accept or keep other arguments of the method. */
export function hasExtendedArguments(code: FacadeCode, method: string): boolean {
  const { extendedBy } = code
  const [old, next] = [code, extendedBy].map(each => each && inputShapeOf(each, method))
  if (extendedBy === undefined || old === undefined || next === undefined) return false
  return (
    listLinksRecursively(new ShapeLinker().link(old, next)).some(each => each.notes.length > 0) ||
    // Two validators with the same shape can still differ in their code.
    listShapesRecursively(old).some(each => each.transforms ?? each.rules?.includes(customConditionDescription)) ||
    hasExtendedArguments(extendedBy, method)
  )
}

/**
 * Chooses among a version and its installed extensions. Returns the revision of the oldest one that accepts the arguments, and drops no
 * part that a later one would accept and keep. If none accepts them, returns that of `code`, whose validator then reports the error.
 */
export async function findFittingRevision(code: FacadeCode, method: string, args: unknown): Promise<number> {
  let best: { readonly revision: number; readonly kept: KeptParts } | undefined
  for (let each: FacadeCode | undefined = code; each !== undefined; each = each.extendedBy) {
    const kept = await maybeFindKeptParts(each, method, args)
    if (kept !== undefined && findPathOfDroppedPart(kept, best?.kept) !== undefined)
      best = { revision: each.revision, kept }
  }
  return (best ?? code).revision
}

/** Returns undefined if the version does not accept the arguments. */
async function maybeFindKeptParts(code: FacadeCode, method: string, args: unknown): Promise<KeptParts | undefined> {
  const shape = inputShapeOf(code, method)
  try {
    const result = await code.methods.get(method)?.input.validate(args)
    return shape && result && !result.issues ? await findKeptParts(shape, args) : undefined
  } catch {
    // If no other version accepts the arguments, the call itself reports this error.
    return undefined
  }
}

function inputShapeOf({ contract }: FacadeCode, method: string) {
  let shapes = shapeCache.get(contract)
  if (shapes === undefined) shapeCache.set(contract, (shapes = inspectContract(contract)))
  return Object.hasOwn(shapes, method) ? shapes[method]?.input : undefined
}
