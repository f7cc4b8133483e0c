/**
 * A browser reports a click only if the mouse is pressed and released over the same element. A preview, a banner or an
 * event can move a control between the two, and the click would be lost without any sign.
 */
const CONTROLS = 'button, a, label, summary, input:is([type=checkbox], [type=radio])'

/** Gives a click to the control that was pressed, even if it has moved. Dragging the mouse away still cancels. */
export function capturePress({ target, pointerId, pointerType, button }: PointerEvent) {
  const control = target instanceof Element && target.closest<HTMLElement>(CONTROLS)
  if (!control || pointerType !== 'mouse' || button !== 0) return
  const { left, right, top, bottom } = control.getBoundingClientRect()
  const cancelOutside = ({ clientX: x, clientY: y }: PointerEvent) => {
    if (x < left || x > right || y < top || y > bottom) control.releasePointerCapture(pointerId)
  }
  control.setPointerCapture(pointerId)
  control.addEventListener('pointermove', cancelOutside)
  control.addEventListener('lostpointercapture', () => control.removeEventListener('pointermove', cancelOutside), {
    once: true,
  })
}
