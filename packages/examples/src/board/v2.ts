import { defineClass } from '@instar/simulator-runtime'
import { Board } from './board.ts'
import { contract, type Task } from './v2/contract.ts'

class BoardV2 extends Board<Task> {
  protected readonly contract = contract
}

export default defineClass(contract, BoardV2, { assets: './v2/public', headers: true, onMembersChanged: 'catchUp' })
