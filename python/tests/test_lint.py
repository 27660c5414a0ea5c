import lint
import pytest


@pytest.mark.parametrize(
    ("statement", "is_mistake"),
    [
        ("a() if b else c()", True),
        ("a and b()", True),
        ("x = a() if b else c()", False),
        ("self.request.get('hiden')", True),
        ("request['sample'].get('limt', 0)", True),
        ("'sampel' not in request", True),
        ("request.get('hidden')", False),
        ("os.environ.get('HOME')", False),
    ],
)
def test_mistakes_are_reported_at_their_line(statement, is_mistake):
    found = lint.problems(f"from weir._task import messages\n{statement}", lint.declared_fields())
    assert [line for line, _ in found] == ([2] if is_mistake else [])
