import { defineUpgrade } from '@instar/simulator-runtime'
import right from './tags.mjs'

/** The transform ignores the state of the future simulation object. */
export default defineUpgrade({
  ...right,
  transform: async ({ oldState, newState }) => {
    for await (const name of oldState.keys()) await newState.put(name, 0)
  }
})
