import { defineClass } from '@instar/simulator-runtime'
import { Board } from '../lib/board.ts'
import { contract, type Task } from './contract.ts'

class App extends Board<Task> {
  protected readonly contract = contract
}

export default defineClass(contract, App, { assets: './public', headers: true, onMembersChanged: 'catchUp' })
