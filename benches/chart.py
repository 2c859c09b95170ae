"""Bar charts as SVG: panels side by side, each with a scale of its own."""
from html import escape

PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH, ROW_HEIGHT, TOP = 270, 80, 115, 24, 54
OWN_COLOR, OTHER_COLOR = "#1f6feb", "#8c959f"


def panel(left: int, title: str, values: dict[str, float]) -> list[str]:
    """The first value is Paddock's."""
    parts = [f'<text x="{left}" y="46" font-weight="bold">{escape(title)}</text>']
    for index, (name, value) in enumerate(values.items()):
        top, width = TOP + index * ROW_HEIGHT, max(1, round(BAR_WIDTH * value / max(values.values())))
        parts += [
            f'<text x="{left}" y="{top + 14}">{escape(name)}</text>',
            f'<rect x="{left + LABEL_WIDTH}" y="{top}" width="{width}" height="18" fill="{OTHER_COLOR if index else OWN_COLOR}"/>',
            f'<text x="{left + LABEL_WIDTH + width + 5}" y="{top + 14}">{value:,.0f}</text>',
        ]
    return parts


def bars(title: str, panels: dict[str, dict[str, float]]) -> str:
    """The whole file. It has a background of its own, so that it is readable on a dark page."""
    width, height = 12 + PANEL_WIDTH * len(panels), TOP + ROW_HEIGHT * max(map(len, panels.values())) + 6
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="#fff"/>',
        f'<text x="12" y="22" font-size="15">{escape(title)}</text>',
    ]
    for index, (name, values) in enumerate(panels.items()):
        lines += panel(12 + index * PANEL_WIDTH, name, values)
    return "\n".join([*lines, "</svg>", ""])
