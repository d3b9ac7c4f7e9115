import { createClient } from '@instar/client/fetch'
import type { Row } from '../../contract.ts'
import { attempt, element, runPage, showConnection } from '../../page/page.ts'
import { contract, type Task } from '../contract.ts'

const board = createClient(contract, { onConnectionChange: showConnection })

function renderItem({ id, task: { text, active, done }, editor }: Row<Task>): HTMLElement {
  const toggleDone = (event: Event) => {
    // Prevent the browser from toggling the checkbox. It changes only when the peer has saved the edit.
    event.preventDefault()
    return attempt(board.update(id, { text, active: false, done: !done }))
  }
  const toggleActive = () => attempt(board.update(id, { text, active: !active, done: false }))
  const remove = () => attempt(board.remove(id))
  const verb = active ? 'Pause' : 'Start'
  return element(
    'li',
    { className: active ? 'active' : '' },
    element('input', { id: `done-${id}`, type: 'checkbox', checked: done, onclick: toggleDone }),
    element('label', { htmlFor: `done-${id}` }, text),
    element('small', {}, editor),
    element(
      'button',
      { id: `active-${id}`, className: 'pill', ariaLabel: `${verb} ${text}`, onclick: toggleActive },
      verb
    ),
    element('button', { id: `remove-${id}`, ariaLabel: `Remove ${text}`, onclick: remove }, '×')
  )
}

await runPage(board, {
  createTask: text => ({ text, active: false, done: false }),
  render: rows => element('ul', { className: 'checklist' }, ...rows.map(renderItem))
})
