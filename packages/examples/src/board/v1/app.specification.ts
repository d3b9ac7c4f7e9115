// `instar upgrade check` begins each random sequence of calls with the `opening` calls, and reuses their login cookie.
import { defineCalls } from '@instar/check'
import { contract } from './contract.ts'

export default defineCalls(contract, {
  async opening(board) {
    await board.signUp('Ada', 'correct horse')
  },
  // Use fixed credentials. The random calls can log out, so they must also be able to log in again.
  arguments: {
    signUp: fc => fc.tuple(fc.constantFrom('Ada', 'Ben'), fc.constant('correct horse')),
    logIn: fc => fc.tuple(fc.constantFrom('Ada', 'Ben'), fc.constant('correct horse'))
  }
})
