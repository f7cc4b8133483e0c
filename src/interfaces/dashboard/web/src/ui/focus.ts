import { useEffect, useState } from 'react'

/** Returns the focused control. A menu closes when an item is chosen, so its button stands for the item. */
function focusedControl() {
  const menuButton = document.activeElement?.closest('[role=menu]')?.getAttribute('aria-labelledby')
  return menuButton ? document.getElementById(menuButton) : document.activeElement
}

/**
 * Returns the focus to the control that opened a dialog, or to the content of the page if that control is gone. Mantine
 * does so only for dialogs that stay mounted while they are closed.
 */
export function useFocusReturn() {
  const [opener] = useState(focusedControl)
  useEffect(
    () => () => {
      for (const target of [opener, document.getElementById('content')])
        if (document.activeElement === document.body && target instanceof HTMLElement)
          target.focus({ preventScroll: true })
    },
    [opener],
  )
}
