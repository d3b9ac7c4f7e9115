import genesis from './names.mjs'

class OnlyInUtc extends genesis.implementation {
  add(name) {
    if (new Date().getTimezoneOffset() !== 0) throw new Error('planted: not UTC')
    return super.add(name)
  }
}

export default { ...genesis, implementation: OnlyInUtc }
