// Compares the descriptors of gRPC methods. The usual tool, `buf breaking`, is not used, because it is a native program that an install
// script downloads.
//
// A change is compatible only if it adds fields or values of an open enum, or if it removes such a field or value and reserves its number.
// Protobuf itself tolerates more changes. But after such a change, a caller could silently read a wrong value, such as a default value, or
// cents in place of dollars.

import type { GrpcDefinition, ProtoField, ProtoType } from '@instar/simulator-runtime'

const sides = ['request', 'response'] as const

/** A serializable summary of a gRPC method. */
export type GrpcMethodSummary = Readonly<
  Record<(typeof sides)[number], { readonly type: string; readonly isStream: boolean }>
> & {
  readonly types: Readonly<Record<string, ProtoType>>
}

/** Converts the definition of a gRPC method into a serializable summary, without its functions. */
export function summarizeGrpcMethod({ request, response, types }: GrpcDefinition): GrpcMethodSummary {
  return {
    request: { type: request.type, isStream: request.isStream },
    response: { type: response.type, isStream: response.isStream },
    types: types()
  }
}

/**
 * Describes the first change between two versions of a gRPC method. The result is a clause for an error message, and names the changed
 * field. Renaming a message type does not count as a change.
 *
 * @param counted `all` also reports compatible changes, and `incompatible` ignores them
 */
export function describeGrpcMethodChange(
  before: GrpcMethodSummary,
  after: GrpcMethodSummary,
  counted: 'all' | 'incompatible'
): string | undefined {
  const side = sides.find(each => before[each].isStream !== after[each].isStream)
  if (side !== undefined) return `its ${side} is ${after[side].isStream ? 'now' : 'no longer'} a stream`
  // Messages can contain themselves, so each pair is compared only once.
  const pairs = new Set(sides.map(each => `${before[each].type} ${after[each].type}`))
  for (const pair of pairs) {
    const [oldName = '', newName = ''] = pair.split(' ')
    const [old, next] = [before.types[oldName], after.types[newName]] as [ProtoType, ProtoType]
    const noun = old.kind === 'enum' ? 'value' : 'field'
    for (const field of old.fields) {
      const now = findMatchingField(field, next)
      const mayGo = isReserved(field, next) && field.form !== 'required' && counted === 'incompatible'
      if (now === undefined && mayGo) continue
      if (now === undefined) return `the ${noun} ${oldName}.${field.name} was removed`
      const kind = before.types[field.type]?.kind
      const isNested = kind !== undefined && kind === after.types[now.type]?.kind
      if (kind !== undefined && !isNested && field.type === now.type)
        return `the type of the field ${oldName}.${field.name} is no ${kind} any more`
      const change = describeFieldChange(field, now, isNested)
      if (change !== undefined) return `the ${noun} ${oldName}.${field.name} ${change}`
      if (isNested) pairs.add(`${field.type} ${now.type}`)
    }
    // Reusing a reserved number is incompatible. Callers of an even older version would still send or read the removed field under that number.
    const reused = next.fields.find(each => isReserved(each, old))
    if (reused !== undefined) return `the ${noun} ${newName}.${reused.name} has the reserved number ${reused.number}`
    const newFields = next.fields.filter(each => findMatchingField(each, old) === undefined)
    if (old.isClosed === true && newFields[0] !== undefined)
      return `the value ${newName}.${newFields[0].name} is new, and old programs drop it because the enum is closed`
    const added = newFields.find(each => counted === 'all' || each.form === 'required')
    if (added !== undefined)
      return `the ${added.form === 'required' ? 'required ' : ''}${noun} ${newName}.${added.name} is new`
  }
  return undefined
}

function isReserved({ number }: ProtoField, { reserved }: ProtoType): boolean {
  return reserved.some(([low = 0, high = low]) => low <= number && number <= high)
}

function findMatchingField({ name, number }: ProtoField, { fields }: ProtoType): ProtoField | undefined {
  return fields.find(each => each.name === name) ?? fields.find(each => each.number === number)
}

function describeFieldChange(old: ProtoField, now: ProtoField, isNested: boolean): string | undefined {
  if (old.number !== now.number) return `has changed its number from ${old.number} to ${now.number}`
  if (old.type !== now.type && !isNested) return `has changed its type from ${old.type} to ${now.type}`
  if (old.form !== now.form) return `was ${old.form ?? 'a plain field'} and is ${now.form ?? 'a plain field'}`
  for (const part of ['encoding', 'default'] as const)
    if (old[part] !== undefined && now[part] !== undefined && old[part] !== now[part])
      return `has changed its ${part} from ${old[part]} to ${now[part]}`
  return old.name === now.name ? undefined : `was renamed to ${now.name}`
}
