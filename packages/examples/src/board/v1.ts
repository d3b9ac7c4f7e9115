import { defineClass } from '@instar/simulator-runtime'
import { Board } from './board.ts'
import { contract, type Task } from './v1/contract.ts'

class BoardV1 extends Board<Task> {
  protected readonly contract = contract
}

export default defineClass(contract, BoardV1, { assets: './v1/public', headers: true, onMembersChanged: 'catchUp' })
