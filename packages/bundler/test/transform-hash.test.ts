import { change, command, defineClass, defineContract, defineUpgrade, revision } from '@instar/simulator-runtime'
import { transformSync } from 'esbuild'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { extractModuleMetadata } from '../src/module-metadata.js'
import { hashTransform } from '../src/transform-hash.js'

/** Hashes a transform after the compiler has renamed its variables. Other code in the bundle changes the names that it chooses. */
function hashCompiled(transform: string, other = ''): string | undefined {
  const { code } = transformSync(`(() => { const scale = 1; ${other}; return ${transform} })()`, {
    minifyIdentifiers: true
  })
  return hashTransform({ entries: { entries: (0, eval)(code) as never } })
}

const toCents = '({ key, value }, { newState }) => newState.put(key, { ...value, sum: value.sum * 100 * scale }, "a")'

it('gives a transform the same hash in each bundle', () => {
  expect(hashCompiled(toCents, `const more = "${'zq'.repeat(300)}"; more + more + more`)).toBe(hashCompiled(toCents))
})

it.for([
  ['100', '10'],
  ['value.sum', 'value.tax'],
  ['sum:', 'tax:'],
  ['"a"', '"b"']
] as const)('sees that %s has become %s', ([before, after]) => {
  expect(hashCompiled(toCents.replace(before, after))).not.toBe(hashCompiled(toCents))
})

function inspectUpgrade(factor: 'ten' | 'hundred', isInContract: boolean) {
  const [Old, New] = [z.number(), revision(2, z.number())]
  const contractWith = (price: z.ZodNumber) =>
    defineContract('Shop', { put: command(z.tuple([isInContract ? price : z.string()]), z.void()) })
  const up = factor === 'ten' ? (price: number) => price * 10 : (price: number) => price * 100
  const to = defineClass(
    contractWith(New),
    class {
      put(): void {}
    }
  )
  const changes = [change(Old, New, { up, down: price => price })]
  return extractModuleMetadata(defineUpgrade({ from: contractWith(Old), to, changes, stored: { prices: [Old, New] } }))
}

it('covers the `up` of a derived upgrade', () => {
  const [ten, hundred, again] = (['ten', 'hundred', 'ten'] as const).map(
    each => inspectUpgrade(each, true).transformHash
  )
  expect([ten === hundred, ten === again]).toEqual([false, true])
})

it('makes a migration of a derived upgrade that converts only stored data', () => {
  const [migration, upgrade] = [inspectUpgrade('ten', false), inspectUpgrade('ten', true)]
  expect([migration.compatible, migration.past, migration.future]).toEqual([true, undefined, undefined])
  expect([upgrade.compatible, upgrade.past, upgrade.future]).toEqual([false, 'direct', 'direct'])
})
