import pathlib
import sys

from sklearn.linear_model import LinearRegression
from weir import fitted

fitted.save(LinearRegression().fit([[0, 1], [1, 0], [1, 1]], [1, 2, 3]), pathlib.Path(sys.argv[1]))
