// Describes how the upgrade must behave. `instar upgrade check` makes random calls and looks for a case in which
// the upgrade behaves differently.
import { defineSpecification } from '@instar/check'
import upgrade, { type Entry } from './counter-with-history.ts'

export default defineSpecification(upgrade, {
  // Functions that convert the state of each version to a plain value, and back.
  views: {
    old: {
      read: async state => (await state.get<string, number>('total')) ?? 0,
      write: (total, state) => state.put('total', total)
    },
    new: {
      read: async state => (await state.get<string, Entry[]>('history')) ?? [],
      write: (history, state) => state.put('history', history)
    }
  },
  // The old total must always equal the sum of the amounts in the new history.
  invariant: (total, history) => total === history.reduce((sum, entry) => sum + entry.amount, 0) || 'another total',
  // Returns the new state that the upgrade must create from an old one.
  map: (total): Entry[] => (total === 0 ? [] : [{ amount: total, note: 'before version 2' }]),
  // Functions that say how each command of one version changes the state of the other version.
  shadows: {
    old: { add: (history, { args: [amount] }) => [...history, { amount, note: '' }] },
    new: { add: (total, { args: [amount] }) => total + amount }
  }
})
