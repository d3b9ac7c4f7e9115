import { defineClass } from '@instar/simulator-runtime'
import { Board, createCollections } from '../lib/board.ts'
import { contract, Edit, type Task } from './contract.ts'

class App extends Board<Task> {
  protected readonly contract = contract
}

export default defineClass(contract, App, {
  collections: createCollections(Edit),
  assets: './public',
  headers: true,
  onMembersChanged: 'catchUp'
})
