import type { Random } from './random.js'

/** A JSON value that can also hold invalid text and duplicate keys, which `JSON.stringify` never writes. */
type JsonNode = { readonly raw: string } | JsonNode[] | Map<string, JsonNode>

const edgeCaseValues = [
  'null',
  'true',
  '0',
  '-0',
  '-1',
  '1',
  '1.5',
  '1e3',
  '1e999',
  '9007199254740993',
  '4294967296',
  '-9007199254740991',
  '""',
  '"\\u0000"',
  '"\\ud800"',
  '"\\udfff\\ud800"',
  '"a\\nb"',
  '"\\u202e"',
  '"é"',
  '"e\\u0301"',
  '"../../etc"',
  '[]',
  '{}',
  '[[]]',
  '{"":{}}',
  '{"__proto__":{"polluted":true}}',
  '{"toJSON":1,"length":4294967295}'
]
const edgeCaseKeys = [
  '__proto__',
  'constructor',
  'toString',
  'hasOwnProperty',
  'length',
  'then',
  '',
  '0',
  'signed',
  'keyid',
  '\u0000',
  '\ud800'
]
const depthMax = 20_000
const addedItemsMax = 3000
/** Values that are nested deeper than this are not changed. */
const nodeDepthMax = 100

/** Returns the JSON text with one random change in its structure. Returns undefined if the text is not JSON. */
export function mutateJson(text: string, random: Random): string | undefined {
  const root = parse(text)
  if (root === undefined) return undefined
  const places = listPositions(root)
  const place = random.pick(places)
  const mutation = random.below(10)
  if (mutation === 0) place.set({ raw: buildDeepNesting(random) })
  else if (mutation === 1) place.set({ raw: `"${'x'.repeat(random.pick([65, 300, 5000, 70_000]))}"` })
  else if (mutation === 2) place.set(copyOf(random.pick(places).get()))
  else if (mutation <= 4) changeContainer(place.get(), random)
  else if (mutation === 5) place.set({ raw: numberNear(place.get(), random) })
  else place.set({ raw: random.pick(edgeCaseValues) })
  return write(root)
}

function changeContainer(node: JsonNode, random: Random): void {
  const many = 1 + random.below(random.once(4) ? addedItemsMax : 4)
  if (Array.isArray(node)) {
    if (random.once(2)) node.splice(random.below(node.length + 1), 1)
    else for (let i = 0; i < many; i++) node.push(node[0] === undefined ? { raw: String(i) } : copyOf(node[0]))
  } else if (node instanceof Map) {
    if (node.size === 0) node.set('', { raw: '1' })
    const [key, value] = random.pick([...node])
    if (random.once(3)) node.delete(key)
    else if (random.once(2)) node.set(random.pick(edgeCaseKeys), copyOf(value))
    // Write the same key twice, because JSON parsers differ in which of the two values they use. `\u200b` keeps the two keys apart in this
    // map, and is removed when the text is written.
    else if (random.once(2)) node.set(`${key}\u200b`, { raw: random.pick(edgeCaseValues) })
    else for (let i = 0; i < many; i++) node.set(`${key}${i}`, copyOf(value))
  }
}

function numberNear(node: JsonNode, random: Random): string {
  const number = node instanceof Map || Array.isArray(node) ? 0 : Number(node.raw)
  return Number.isSafeInteger(number) ? String(number + random.pick([-1, 1, 2, 1000, 2 ** 31])) : '0'
}

function buildDeepNesting(random: Random): string {
  const depth = 1 + random.below(random.once(3) ? depthMax : 80)
  const [open, close] = random.pick([
    ['[', ']'],
    ['{"a":', '}'],
    ['[[],', ']']
  ] as const)
  return `${open.repeat(depth)}1${random.once(4) ? '' : close.repeat(depth)}`
}

interface NodePosition {
  get(): JsonNode
  set(node: JsonNode): void
}

function listPositions(root: { value: JsonNode }): readonly NodePosition[] {
  const places: NodePosition[] = [{ get: () => root.value, set: node => (root.value = node) }]
  const walk = (node: JsonNode, depth = 0): void => {
    if (places.length > 5000 || depth > nodeDepthMax) return
    if (Array.isArray(node)) {
      node.forEach((child, i) => {
        places.push({ get: () => node[i] ?? { raw: 'null' }, set: other => void node.splice(i, 1, other) })
        walk(child, depth + 1)
      })
    } else if (node instanceof Map) {
      for (const [key, child] of node) {
        places.push({ get: () => node.get(key) ?? { raw: 'null' }, set: other => void node.set(key, other) })
        walk(child, depth + 1)
      }
    }
  }
  walk(root.value)
  return places
}

function parse(text: string): { value: JsonNode } | undefined {
  try {
    return { value: toNode(JSON.parse(text)) }
  } catch {
    return undefined
  }
}

function toNode(value: unknown, depth = 0): JsonNode {
  if (depth > nodeDepthMax) return { raw: JSON.stringify(value) }
  if (Array.isArray(value)) return value.map(each => toNode(each, depth + 1))
  if (typeof value !== 'object' || value === null) return { raw: JSON.stringify(value) }
  return new Map(Object.entries(value).map(([key, child]) => [key, toNode(child, depth + 1)]))
}

function copyOf(node: JsonNode): JsonNode {
  if (Array.isArray(node)) return node.map(copyOf)
  return node instanceof Map ? new Map([...node].map(([key, child]) => [key, copyOf(child)])) : node
}

function write({ value }: { value: JsonNode }): string {
  return writeNode(value)
}

function writeNode(node: JsonNode): string {
  if (Array.isArray(node)) return `[${node.map(writeNode).join(',')}]`
  if (!(node instanceof Map)) return node.raw
  return `{${[...node].map(([key, child]) => `${JSON.stringify(key.replaceAll('\u200b', ''))}:${writeNode(child)}`).join(',')}}`
}
