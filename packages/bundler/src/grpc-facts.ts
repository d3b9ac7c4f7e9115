// Compares the descriptors of gRPC methods. The usual tool for that, `buf breaking`, is a native program that an install script fetches.
//
// A change is compatible only if it adds fields or values, or removes one and reserves its number. Protobuf itself tolerates more, but a
// caller would then read a default value, or cents in place of dollars, without any error.

import type { GrpcDefinition, ProtoField, ProtoType } from '@instar/simulator-runtime'

const sides = ['request', 'response'] as const

/** A serializable summary of a gRPC method. */
export type GrpcFacts = Readonly<
  Record<(typeof sides)[number], { readonly type: string; readonly isStream: boolean }>
> & {
  readonly types: Readonly<Record<string, ProtoType>>
}

/** Leaves out the functions of a method. */
export function grpcFacts({ request, response, types }: GrpcDefinition): GrpcFacts {
  return {
    request: { type: request.type, isStream: request.isStream },
    response: { type: response.type, isStream: response.isStream },
    types: types()
  }
}

/**
 * Describes the first change between two versions of a method, in a clause that names the field. The names of messages do not matter.
 *
 * @param counted whether compatible changes count too
 */
export function changeOfMethod(
  before: GrpcFacts,
  after: GrpcFacts,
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
      const now = successorOf(field, next)
      const isReserved = next.reserved.some(([low = 0, high = low]) => low <= field.number && field.number <= high)
      if (now === undefined && isReserved && field.form !== 'required' && counted === 'incompatible') continue
      if (now === undefined) return `the ${noun} ${oldName}.${field.name} was removed`
      const kind = before.types[field.type]?.kind
      const isNested = kind !== undefined && kind === after.types[now.type]?.kind
      const change = changeOfField(field, now, isNested)
      if (change !== undefined) return `the ${noun} ${oldName}.${field.name} ${change}`
      if (isNested) pairs.add(`${field.type} ${now.type}`)
    }
    const added = next.fields.find(
      each => (counted === 'all' || each.form === 'required') && successorOf(each, old) === undefined
    )
    if (added !== undefined)
      return `the ${added.form === 'required' ? 'required ' : ''}${noun} ${newName}.${added.name} is new`
  }
  return undefined
}

function successorOf({ name, number }: ProtoField, { fields }: ProtoType): ProtoField | undefined {
  return fields.find(each => each.name === name) ?? fields.find(each => each.number === number)
}

function changeOfField(old: ProtoField, now: ProtoField, isNested: boolean): string | undefined {
  if (old.number !== now.number) return `has changed its number from ${old.number} to ${now.number}`
  if (old.type !== now.type && !isNested) return `has changed its type from ${old.type} to ${now.type}`
  if (old.form !== now.form) return `was ${old.form ?? 'a plain field'} and is ${now.form ?? 'a plain field'}`
  return old.name === now.name ? undefined : `was renamed to ${now.name}`
}
