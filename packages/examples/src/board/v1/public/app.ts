import { createClient } from '@instar/client/fetch'
import type { TaskRow } from '../../lib/contract.ts'
import { awaitCallAndShowError, createElement, runPage, showConnectionStatus } from '../../lib/page/page.ts'
import { contract, type Task } from '../contract.ts'

const board = createClient(contract, { onConnectionChange: showConnectionStatus })

function renderItem({ id, task: { text, active, done }, editor }: TaskRow<Task>): HTMLElement {
  const toggleDone = (event: Event) => {
    // Prevent the browser from toggling the checkbox. It changes only when the peer has saved the edit.
    event.preventDefault()
    return awaitCallAndShowError(board.update(id, { text, active: false, done: !done }))
  }
  const toggleActive = () => awaitCallAndShowError(board.update(id, { text, active: !active, done: false }))
  const remove = () => awaitCallAndShowError(board.remove(id))
  const verb = active ? 'Pause' : 'Start'
  return createElement(
    'li',
    { className: active ? 'active' : '' },
    createElement('input', { id: `done-${id}`, type: 'checkbox', checked: done, onclick: toggleDone }),
    createElement('label', { htmlFor: `done-${id}` }, text),
    createElement('small', {}, editor),
    createElement(
      'button',
      { id: `active-${id}`, className: 'pill', ariaLabel: `${verb} ${text}`, onclick: toggleActive },
      verb
    ),
    createElement('button', { id: `remove-${id}`, ariaLabel: `Remove ${text}`, onclick: remove }, '×')
  )
}

await runPage(board, {
  createTask: text => ({ text, active: false, done: false }),
  render: rows => createElement('ul', { className: 'checklist' }, ...rows.map(renderItem))
})
