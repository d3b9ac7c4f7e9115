// An application and its Instar module are built separately, so one of them can be out of date. Each computes the fingerprints of its own
// topics, perhaps with other releases of this package and of the validator's library. So the computation must never change.

/** The internal properties under which zod 4, valibot and arktype keep nested validators, other than the fields of an object. */
const nestedKeys = [
  ...['innerType', 'element', 'valueType', 'catchall', 'left', 'right', 'in', 'out'],
  ...['wrapped', 'item', 'items', 'rest', 'options', 'pipe'],
  ...['required', 'optional', 'index', 'value', 'branches', 'sequence', 'prefix', 'variadic', 'meta']
]
/** A recursive type that creates a new validator for each level would never end. */
const nodesMax = 10_000

type Node = Readonly<Record<string, unknown>>

/**
 * Returns 16 hexadecimal digits that cover a topic's revision, and the names and revisions of its message's fields. Those are the
 * differences that a validator can overlook: it drops an unknown field, and cannot see a meaning. It refuses a value of another type.
 */
export function fingerprintTopic(message: object, revision: number): string {
  const facts = new Set([`revision ${revision}`])
  const fieldsByNode = new Map<unknown, Set<string>>()
  const queue: Array<[validator: unknown, field: string]> = [[message, '']]
  for (const [validator, outer] of queue) {
    const fields = fieldsByNode.get(validator) ?? new Set()
    if (Object(validator) !== validator || fields.has(outer)) continue
    if (fieldsByNode.set(validator, fields.add(outer)).size > nodesMax) break
    const node = toDefinition(validator as Node)
    const field = typeof node['key'] === 'string' ? node['key'] : outer
    facts.add(`field ${field}`)
    if (typeof node['instarRevision'] === 'number') facts.add(`field ${field} revision ${node['instarRevision']}`)
    for (const each of listNestedValidators(node)) queue.push([each, field])
    for (const [name, each] of Object.entries(node['shape'] ?? node['entries'] ?? {})) queue.push([each, name])
  }
  return hashText(JSON.stringify([...facts].sort()))
}

function listNestedValidators(node: Node): unknown[] {
  if (Array.isArray(node)) return node
  const { getter } = node
  // A lazy validator of valibot that takes a parameter chooses a validator for each value.
  return typeof getter === 'function' && getter.length === 0
    ? [(getter as () => unknown)()]
    : nestedKeys.map(key => node[key])
}

/** 64-bit FNV-1a. A web page can import a contract with topics, and has no synchronous cryptographic hash. */
function hashText(text: string): string {
  let hash = 0xcbf29ce484222325n
  for (const byte of new TextEncoder().encode(text)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  return hash.toString(16).padStart(16, '0')
}

/** A validator of zod has its definition in `_zod.def`, and one of arktype in `json`. A validator of valibot is its own definition. */
function toDefinition(validator: Node): Node {
  return ((validator['_zod'] as Node | undefined)?.['def'] ?? validator['json'] ?? validator) as Node
}
