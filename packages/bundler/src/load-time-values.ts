// In `z.date().default(new Date())`, the default is computed once, while the module loads. It looks like a constant, but each start of a
// host would give older entries another value. The same holds for a converter that uses such a value. To find them, the build loads the
// module again, at other times and with other random numbers.

import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import {
  compileInPlaceCode,
  inspectValidator,
  listDefaults,
  listLinksRecursively,
  listShapesRecursively,
  observeConverter
} from '@instar/simulator-runtime/shapes'
import { formatValue } from './validators/value-text.js'

type Definition = ClassDefinition | UpgradeDefinition

/** All fields of the two times differ. */
const circumstances = [
  { nowMs: 0, chance: 0 },
  { nowMs: Date.UTC(2111, 10, 22, 13, 44, 55, 666), chance: 0.99 }
]

/**
 * Says which default or converter of a module depends on the moment of its loading. Returns `undefined` if none does.
 * @param loadCopy loads a new instance of the module for each number
 */
export async function findLoadTimeProblem(
  definition: Definition,
  loadCopy: (copy: number) => Promise<Definition>
): Promise<string | undefined> {
  const original = listStoredConstants(definition)
  if (original.length === 0) return undefined
  for (const [i, { nowMs, chance }] of circumstances.entries()) {
    const restore = pretend(nowMs, chance)
    // A module may refuse to load at such a time. Then this copy shows nothing.
    const copy = await loadCopy(i)
      .catch(() => definition)
      .finally(restore)
    const constants = listStoredConstants(copy)
    const changed = original.find(({ text }, at) => text !== constants[at]?.text)
    if (changed !== undefined) return changed.problem
  }
  return undefined
}

/** Lists the values that a read may put into an entry which is stored without them. */
function listStoredConstants(definition: Definition): Array<{ readonly text: string; readonly problem: string }> {
  const { collections = {} } = definition.instar === 'class' ? definition : definition.to
  const cause = 'is computed while the module loads, so stored entries would change at each start'
  const defaults = Object.entries(collections).flatMap(([name, { value }]) =>
    listShapesRecursively(inspectValidator(value))
      .flatMap(listDefaults)
      .map(({ key, json = '' }) => ({
        text: json,
        problem: `the default of ${key} in the collection ${name} ${cause}: pass a function, such as () => new Date()`
      }))
  )
  const { layout, derivation } = (definition.instar === 'upgrade' && compileInPlaceCode(definition)) || {}
  const converted = (derivation?.collections ?? []).filter(each => layout?.converted.includes(each.new))
  const changes = listLinksRecursively(...converted.map(each => each.value)).flatMap(each => each.change ?? [])
  const conversions = changes.map(change => ({
    text: formatValue([change.added, change.up && observeConverter(change)]),
    problem: `a value of ${change.name} ${cause}: compute it inside \`up\``
  }))
  return [...defaults, ...conversions]
}

/** Stops the clocks at one time, and makes `Math.random` return one number. Returns the function that undoes this. */
function pretend(nowMs: number, chance: number): () => void {
  // The module can keep these two functions, as in `default(Date.now)`. They call the real ones, so that the traps still see them.
  const real = { now: Date.now, random: Math.random }
  const [now, random] = [() => nowMs + 0 * real.now(), () => chance + 0 * real.random()]
  const date = new Proxy(Date, {
    apply: target => String(new target(nowMs)),
    construct: (target, args, newTarget) =>
      Reflect.construct(target, args.length === 0 ? [nowMs] : args, newTarget) as Date,
    get: (target, key) => (key === 'now' ? now : (Reflect.get(target, key) as unknown))
  })
  const undoes = [replace(globalThis, { Date: date }), replace(Math, { random })]
  // A build of Node can lack Temporal.
  if ('Temporal' in globalThis) undoes.push(replace(Temporal.Now, createStoppedClock(nowMs)))
  return () => undoes.forEach(undo => undo())
}

function createStoppedClock(nowMs: number): Partial<typeof Temporal.Now> {
  const instant = Temporal.Instant.fromEpochMilliseconds(nowMs)
  const zoned = (zone: Temporal.TimeZoneLike = 'UTC') => instant.toZonedDateTimeISO(zone)
  return {
    instant: () => instant,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: () => zoned().toPlainDateTime(),
    plainDateISO: () => zoned().toPlainDate(),
    plainTimeISO: () => zoned().toPlainTime()
  }
}

function replace(owner: object, fields: object): () => void {
  const originals = Object.fromEntries(Object.keys(fields).map(name => [name, Reflect.get(owner, name) as unknown]))
  Object.assign(owner, fields)
  return () => void Object.assign(owner, originals)
}
