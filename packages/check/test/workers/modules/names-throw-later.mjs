import { defineClass } from '@instar/simulator-runtime'
import right, { names } from './names.mjs'

/** A patch that starts a timer, which throws later. */
export default defineClass(
  names,
  class extends right.implementation {
    add(name) {
      setTimeout(() => {
        throw new Error('planted: too late')
      })
      return super.add(name)
    }
  }
)
