import { isContainer, type Answer } from './answers.js'

export interface QueryCall {
  readonly method: string
  readonly args: readonly unknown[]
}

/** A call, and the old version's answer to it before the upgrade. */
export interface Sample extends QueryCall {
  readonly value: unknown
}

export type Ask = (call: QueryCall) => Promise<Answer>

/** Items of returned lists are tried as arguments for other queries. This many items are picked from each list, evenly spaced. */
const itemsMax = 20
const argumentsMax = 200
/** The maximum total size of the collected answers, which are kept in memory. No further calls are made once it is reached. */
const bytesMax = 16 * 1024 * 1024

/**
 * Finds arguments with which the given queries succeed on the real data.
 *
 * Each query is first called without arguments. Queries that need an argument are then tried with parts of those answers. For example, the
 * notes that `list()` returns provide the ids for `get(id)` and for `GET /notes/{id}`.
 *
 * @param given - calls whose arguments the author has specified
 */
export async function explore(queries: readonly string[], given: readonly QueryCall[], ask: Ask): Promise<Sample[]> {
  const samples: Sample[] = []
  const tooSlow = new Set<string>()
  let bytes = 0
  async function succeeds(call: QueryCall): Promise<boolean> {
    if (bytes > bytesMax || tooSlow.has(call.method)) return false
    const answer = await ask(call)
    if ('error' in answer) {
      if (answer.code === 'DeadlineExceeded') tooSlow.add(call.method)
      return false
    }
    bytes += answer.bytes
    samples.push({ ...call, value: answer.value })
    return true
  }

  const needArguments: string[] = []
  for (const method of queries) if (!(await succeeds({ method, args: [] }))) needArguments.push(method)
  for (const call of given) if (call.args.length > 0) await succeeds(call)
  const candidates = [...new Set(samples.flatMap(({ value }) => argumentsIn(value)))]
  for (const argument of [{}, ...spread(candidates, argumentsMax)])
    for (const method of needArguments) await succeeds({ method, args: [argument] })
  return samples
}

function argumentsIn(value: unknown): unknown[] {
  if (!isContainer(value)) return couldBeKey(value) ? [value] : []
  const entries = spread(Object.entries(value), itemsMax)
  const inside = entries.flatMap(([, each]) => argumentsIn(each))
  if (Array.isArray(value)) return inside
  return [Object.fromEntries(entries.filter(([, each]) => couldBeKey(each))), ...inside]
}

function couldBeKey(value: unknown): boolean {
  return typeof value === 'number' || (typeof value === 'string' && value.length <= 256)
}

function spread<T>(items: readonly T[], count: number): readonly T[] {
  if (items.length <= count) return items
  return Array.from({ length: count }, (_, i) => items[Math.round((i * (items.length - 1)) / (count - 1))] as T)
}
